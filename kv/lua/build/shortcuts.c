/* Shortcuts, from level 11 on: native code that stands in for a Lua function of the sandbox when
   the arguments are the usual ones. Otherwise it declines and the Lua function runs, so errors and
   rare cases have one implementation. Prices are replicated state. */

#define LUA_CORE

#include <string.h>

#include "lua.h"

#include "calls.h"
#include "lauxlib.h"
#include "ldo.h"
#include "lfunc.h"
#include "lgc.h"
#include "lstate.h"
#include "lstring.h"
#include "ltable.h"
#include "lvm.h"

enum {
  /* The free slots that a shortcut finds on the stack. src/stack.rs has the same number. */
  ROOM = 40,
  /* The bound of sandbox/base.lua. */
  MAX_UNPACKED = 8000,
  /* The stack with which every run begins. */
  FIRST_SLOTS = 256,
  FIRST_FRAMES = 16,
};

/* Pushes the results and returns their number, or declines. `count` is at least 1. */
typedef int Shortcut(lua_State *L, const TValue *given, int count);

/* Counts a negative index from the end of a string. */
static long position(const TValue *index, long length) {
  long whole = nvalue(index);
  return whole < 0 ? length + 1 + whole : whole;
}

static int check_key(lua_State *L, const TValue *given, int count) {
  return ttisnumber(given) || ttisstring(given) ? 0 : DECLINED;
}

static int to_number(lua_State *L, const TValue *given, int count) {
  if (count > 1) return DECLINED;
  TValue parsed;
  const TValue *number = luaV_tonumber(given, &parsed);
  return push(L, number ? number : luaO_nilobject);
}

static int to_string(lua_State *L, const TValue *given, int count) {
  push(L, given);
  return tostring(L, L->top - 1) ? 1 : DECLINED;
}

static int unpack(lua_State *L, const TValue *given, int count) {
  if (!ttistable(given) || (count > 1 && !is_index(given + 1)) || (count > 2 && !is_index(given + 2)))
    return DECLINED;
  Table *list = hvalue(given);
  long first = count > 1 ? nvalue(given + 1) : 1, last = count > 2 ? nvalue(given + 2) : luaH_getn(list);
  long length = last < first ? 0 : last - first + 1;
  /* Lua counts up to three arguments against the same bound. */
  if (last >= MAX_INDEX || length + 3 > MAX_UNPACKED) return DECLINED;
  luaD_checkstack(L, length);
  for (long at = first; at <= last; at++) push(L, luaH_getnum(list, at));
  raft_meter.steps += 3 * length;
  return length;
}

static int next_pair(lua_State *L, const TValue *given, int count) {
  const TValue *key = count > 1 ? given + 1 : luaO_nilobject;
  if (!is_writable(given) || (!ttisnil(key) && ttisnil(luaH_get(hvalue(given), key)))) return DECLINED;
  setobj2s(L, L->top, key);
  if (!luaH_next(L, hvalue(given), L->top)) return push(L, luaO_nilobject);
  L->top += 2;
  return 2;
}

static int next_element(lua_State *L, const TValue *given, int count) {
  if (count < 2 || !ttistable(given) || !is_index(given + 1)) return DECLINED;
  push_number(L, nvalue(given + 1) + 1);
  const TValue *value = luaH_get(hvalue(given), L->top - 1);
  return ttisnil(value) ? 0 : 1 + push(L, value);
}

static int append(lua_State *L, const TValue *given, int count) {
  if (count != 2 || !is_writable(given)) return DECLINED;
  Table *list = hvalue(given);
  int length = luaH_getn(list);
  if (length >= MAX_INDEX) return DECLINED;
  setobj2t(L, luaH_setnum(L, list, length + 1), given + 1);
  luaC_barriert(L, list, given + 1);
  raft_meter.steps += 8;
  return 0;
}

static int string_length(lua_State *L, const TValue *given, int count) {
  return ttisstring(given) ? push_number(L, tsvalue(given)->len) : DECLINED;
}

static int string_byte(lua_State *L, const TValue *given, int count) {
  if (count != 2 || !ttisstring(given) || !is_index(given + 1)) return DECLINED;
  long length = tsvalue(given)->len, at = position(given + 1, length);
  return 1 <= at && at <= length ? push_number(L, (unsigned char)svalue(given)[at - 1]) : DECLINED;
}

static int substring(lua_State *L, const TValue *given, int count) {
  if (count < 2 || !ttisstring(given) || !is_index(given + 1) || (count > 2 && !is_index(given + 2)))
    return DECLINED;
  long length = tsvalue(given)->len;
  long first = position(given + 1, length), last = count > 2 ? position(given + 2, length) : length;
  long begin = first > 1 ? first - 1 : 0, end = last < length ? last : length;
  if (begin > end) begin = end = 0;
  if (raft_lacks(end - begin)) return DECLINED;
  lua_pushlstring(L, svalue(given) + begin, end - begin);
  raft_meter.steps += 12 + (end - begin) / 8;
  return 1;
}

#define UNARY(name, function) \
  static int name(lua_State *L, const TValue *given, int count) { \
    return ttisnumber(given) ? push_number(L, function(nvalue(given))) : DECLINED; \
  }
UNARY(round_down, floor)
UNARY(round_up, ceil)
UNARY(magnitude, fabs)

#define EXTREME(name, beats) \
  static int name(lua_State *L, const TValue *given, int count) { \
    if (count != 2 || !ttisnumber(given) || !ttisnumber(given + 1)) return DECLINED; \
    return push(L, nvalue(given + 1) beats nvalue(given) ? given + 1 : given); \
  }
EXTREME(minimum, <)
EXTREME(maximum, >)

/* A function's `shortcut` counts these from 1. The numbers of those in Rust are negative. */
static const struct { const char *name; Shortcut *take; } SHORTCUTS[] = {
  {"check_key", check_key}, {"tonumber", to_number}, {"tostring", to_string}, {"unpack", unpack},
  {"next_pair", next_pair}, {"next_element", next_element}, {"insert", append},
  {"len", string_length}, {"byte", string_byte}, {"sub", substring},
  {"floor", round_down}, {"ceil", round_up}, {"abs", magnitude}, {"min", minimum}, {"max", maximum},
};

typedef int InRust(lua_State *L, int number, _Bool is_discarded);
static _Thread_local InRust *in_rust;

int raft_take_shortcut(lua_State *L, ptrdiff_t function, int wanted) {
  luaD_checkstack(L, ROOM);
  StkId given = restorestack(L, function) + 1;
  int shortcut = clvalue(given - 1)->l.shortcut, count = L->top - given, results = DECLINED;
  if (shortcut > 0 && count > 0) {
    results = SHORTCUTS[shortcut - 1].take(L, given, count);
  } else if (shortcut < 0 && in_rust) {
    StkId base = L->base;
    L->base = given;
    raft_meter_set_in_host(1);
    results = in_rust(L, -shortcut, wanted == 0);
    raft_meter_set_in_host(0);
    L->base = base;
  }
  return finish(L, function, count, results, wanted);
}

/* For Lua: takes a function, and the name of a shortcut here or the number of one in Rust. */
int raft_attach(lua_State *L) {
  const char *name = luaL_checkstring(L, 2);
  int shortcut = -(lua_tointeger(L, 2) & SCHAR_MAX);
  for (size_t at = 0; at < sizeof SHORTCUTS / sizeof *SHORTCUTS; at++)
    if (!strcmp(name, SHORTCUTS[at].name)) shortcut = at + 1;
  if (!shortcut || !isLfunction(L->base)) return luaL_error(L, "cannot attach %s", name);
  clvalue(L->base)->l.shortcut = shortcut;
  return 0;
}

/* Makes a coroutine that is not running forget its past. Growing a stack takes steps and memory,
   so its size must depend neither on earlier runs nor on the collector, which shrinks it. */
void raft_rewind(lua_State *L) {
  luaF_close(L, L->stack);
  raft_restore(L);
  L->ci = L->base_ci;
  L->top = L->base = L->ci->base;
  L->ci->top = L->top + ROOM;
  L->status = L->nCcalls = L->errfunc = 0;
  L->allowhook = 1;
  L->hookcount = L->basehookcount;
  if (L->stack_last - L->stack != FIRST_SLOTS) luaD_reallocstack(L, FIRST_SLOTS);
  if (L->size_ci != FIRST_FRAMES) luaD_reallocCI(L, FIRST_FRAMES);
}

/* Pushes what lua_createtable(L, length, 0) would, and registers it. Reuses the registered table
   unless that has got a metatable or a hash part. */
void raft_push_recycled(lua_State *L, int key, int length) {
  const TValue *old = luaH_getnum(hvalue(registry(L)), key);
  Table *list = ttistable(old) && !hvalue(old)->metatable ? hvalue(old) : NULL;
  if (list && list->lastfree == list->node && ttisnil(gkey(list->node))) {
    for (int at = 0; at < list->sizearray; at++) setnilvalue(list->array + at);
    if (list->sizearray != length) luaH_resizearray(L, list, length);
    push(L, old);
  } else {
    lua_createtable(L, length, 0);
    lua_rawseti(L, LUA_REGISTRYINDEX, key);
    lua_rawgeti(L, LUA_REGISTRYINDEX, key);
  }
}

/* Calls the first value on the stack with the others. Returns whether that has returned. */
_Bool raft_run(lua_State *L, InRust *shortcuts) {
  in_rust = shortcuts;
  L->is_metered = 1;
  int status = lua_resume(L, lua_gettop(L) - 1);
  L->is_metered = 0;
  return status == 0;
}
