/* What shortcuts.c and direct.c share. Both answer a call without a frame of their own. */

#include "ldo.h"
#include "lstate.h"

enum {
  DECLINED = -1,
  /* The price of a call, in steps. */
  CALL = 4,
  /* The bound of sandbox/base.lua. */
  MAX_INDEX = 1 << 29,
};

static inline int push(lua_State *L, const TValue *value) {
  setobj2s(L, L->top, value);
  L->top++;
  return 1;
}

static inline int push_number(lua_State *L, double number) {
  setnvalue(L->top, number);
  L->top++;
  return 1;
}

static inline int is_index(const TValue *value) { return ttisnumber(value) && fabs(nvalue(value)) < MAX_INDEX; }

/* Before level 14, read-only tables are not marked, so any table with a metatable may be one. */
static inline int is_writable(const TValue *value) {
  return ttistable(value) && (raft_meter.is_direct ? !hvalue(value)->proxy : !hvalue(value)->metatable);
}

/* Moves the results on top of the stack to the place of the function, and returns 1. If the call
   was declined, leaves only its `count` arguments and returns 0. */
static inline int finish(lua_State *L, ptrdiff_t function, int count, int results, int wanted) {
  StkId target = restorestack(L, function);
  if (results == DECLINED) {
    L->top = target + 1 + count;
    return 0;
  }
  const TValue *first = L->top - results;
  if (wanted == LUA_MULTRET) wanted = results;
  for (int at = 0; at < wanted; at++) setobj2s(L, target + at, at < results ? first + at : luaO_nilobject);
  L->top = target + wanted;
  raft_meter.steps += CALL + wanted + raft_meter.miss;
  if (raft_meter.steps > RAFT_MAX_UNPAID) L->hookcount = 1;
  return 1;
}
