/* Direct calls, from level 14 on. A Lua function of the sandbox that only checks, pays for and
   passes on its arguments is skipped, and the native function behind it runs on the caller's stack.
   If the arguments are unusual or the native function fails, Lua code raises the error as it does
   at the older levels. Prices are replicated state. */

#define LUA_CORE

#include <string.h>

#include "lua.h"

#include "calls.h"
#include "lauxlib.h"
#include "ldebug.h"
#include "ldo.h"
#include "lstring.h"
#include "ltable.h"
#include "lvm.h"

enum {
  /* Another function has taken the place of the called one. */
  REDIRECTED = -2,
  /* Prices in steps: of calling one of Lua's own functions, and of a protected call. */
  ORIGINAL = 12,
  PROTECTED = 30,
};

typedef struct raft_Direct Direct;

/* Values are read in place by src/values.rs. */
_Static_assert(sizeof(TValue) == 16 && offsetof(TValue, tt) == 8, "the layout of a value");
_Static_assert(sizeof(TString) == 40 && offsetof(TString, tsv.len) == 32, "the layout of a string");

/* These are in src/runner.rs. */
typedef struct { const TValue *first; int count; _Bool has_failed; } Results;
Results raft_call_rust(lua_State *L, int number, const TValue *given, int count);
_Bool raft_pay(void);

/* Returns whether the run may go on. Small amounts are paid later. */
static int spend(size_t steps) {
  raft_meter.steps += steps;
  return raft_meter.steps <= RAFT_MAX_UNPAID || raft_pay();
}

void raft_count_comparison(lua_State *L) {
  if (!spend(6 + 2 * raft_meter.miss)) luaL_error(L, "out of steps");
}

static void count_instructions(lua_State *L, lua_Debug *event) {
  raft_meter.steps += L->basehookcount;
  if (!raft_pay()) luaL_error(L, "out of steps");
}

/* mlua's hook is slower, and leaves a state that is unfit for further runs when it fails. */
void raft_count_directly(lua_State *L) {
  lua_sethook(L, count_instructions, LUA_MASKCOUNT, L->basehookcount);
}

static int redirect(lua_State *L, StkId given, const Direct *direct) {
  setclvalue(L, given - 1, direct->target);
  return REDIRECTED;
}

/* Functions in Rust. Their errors are raised by the target, once Rust's frames have returned. */

static int call_rust(lua_State *L, StkId given, int count, const Direct *direct) {
  Results results = raft_call_rust(L, direct->number, given, count);
  if (!results.first) return DECLINED;
  if (results.has_failed) {
    L->top = given;
    push(L, results.first);
    return redirect(L, given, direct);
  }
  luaD_checkstack(L, results.count);
  for (int at = 0; at < results.count; at++) push(L, results.first + at);
  return results.count;
}

/* An iterator, whose upvalues are the arguments. */
static int call_rust_with_upvalues(lua_State *L, StkId given, int count, const Direct *direct) {
  const LClosure *iterator = &clvalue(given - 1)->l;
  L->top = given;
  for (int at = 0; at < iterator->nupvalues; at++) push(L, iterator->upvals[at]->v);
  return call_rust(L, given, iterator->nupvalues, direct);
}

/* Returns its argument, which from now on is called as the target is. */
static int bind(lua_State *L, StkId given, int count, const Direct *direct) {
  clvalue(given)->l.direct = direct->target->l.direct;
  return 1;
}

/* Lua's own functions. Each of the following returns the price of a call beyond ORIGINAL, or
   declines the arguments for which the sandbox's function would do something else. */

static long of_scanning(const TValue *given, int count, int each) {
  long price = count * each;
  for (int at = 0; at < count; at++)
    if (ttisstring(given + at)) price += tsvalue(given + at)->len;
  return price;
}

static long of_slicing(const TValue *given, int count, int unused) {
  for (int at = 1; at < count; at++)
    if (!is_index(given + at) && !ttisnil(given + at)) return DECLINED;
  return 0;
}

static long of_selecting(const TValue *given, int count, int unused) {
  int counts = ttisstring(given) && tsvalue(given)->len == 1 && *svalue(given) == '#';
  return counts || is_index(given) ? 0 : DECLINED;
}

static long of_naming(const TValue *given, int count, int unused) {
  return ttisnil(given) || ttisboolean(given) ? 0 : DECLINED;
}

static long of_accessing(const TValue *given, int count, int unused) {
  return is_writable(given) && (count < 2 || !raft_has_address(given + 1)) ? raft_meter.miss : DECLINED;
}

static long of_changing(const TValue *given, int count, int unused) {
  return is_writable(given) ? raft_meter.miss : DECLINED;
}

/* `table.insert` and `table.remove`, which have a position if they have so many arguments. */
static long of_shifting(const TValue *given, int count, int with_position) {
  long length = is_writable(given) ? luaH_getn(hvalue(given)) : MAX_INDEX;
  if (length >= MAX_INDEX) return DECLINED;
  if (count < with_position) return 0;
  if (!is_index(given + 1) || nvalue(given + 1) < 1) return DECLINED;
  return nvalue(given + 1) < length ? 2 * (length - (long)nvalue(given + 1)) : 0;
}

/* Only lists whose comparisons cannot fail, since a second attempt would find them half sorted. */
static long of_sorting(const TValue *given, int count, int unused) {
  if (count > 1 || !is_writable(given)) return DECLINED;
  Table *list = hvalue(given);
  int length = luaH_getn(list), type = ttype(luaH_getnum(list, 1));
  for (int at = 1; at <= length; at++) {
    const TValue *value = luaH_getnum(list, at);
    int is_ordered = ttisstring(value) || (ttisnumber(value) && !isnan(nvalue(value)));
    if (!spend(1) || ttype(value) != type || !is_ordered) return DECLINED;
  }
  return 0;
}

static void enter(lua_State *L, void *function) { luaD_precall(L, function, LUA_MULTRET); }

static int call_original(lua_State *L, StkId given, int count, const Direct *direct) {
  long price = count > 0 ? direct->price(given, count, direct->number) : DECLINED;
  if (price == DECLINED || !spend(ORIGINAL + price)) return DECLINED;
  Closure *called = clvalue(given - 1);
  ptrdiff_t function = savestack(L, given - 1);
  setclvalue(L, given - 1, direct->target);
  if (luaD_pcall(L, enter, given - 1, savestack(L, L->top), 0)) {
    setclvalue(L, restorestack(L, function), called);
    return DECLINED;
  }
  /* Formatting takes time by the length of its result. */
  if (direct->price == of_scanning && ttisstring(L->top - 1)) raft_meter.steps += tsvalue(L->top - 1)->len;
  return L->top - restorestack(L, function);
}

/* `pcall` and `xpcall`. Those of the sandbox have more frames, which the levels of `error` count. */

typedef struct { StkId function; int hidden_frames; } Protected;

static void call_below_hidden_frames(lua_State *L, void *data) {
  const Protected *call = data;
  if (L->nCcalls + 1 >= LUAI_MAXCCALLS) {
    luaD_call(L, call->function, LUA_MULTRET); /* knows what to do at the limit */
    return;
  }
  L->nCcalls++;
  if (luaD_precall(L, call->function, LUA_MULTRET) == PCRLUA) {
    L->ci->tailcalls = call->hidden_frames;
    luaV_execute(L, 1);
  }
  L->nCcalls--;
}

/* Calls the function at `index` with all values above it. The first value handles errors. */
static int call_protected(lua_State *L, int index, int hidden_frames) {
  Protected call = {L->base + index - 1, hidden_frames};
  int status = luaD_pcall(L, call_below_hidden_frames, &call, savestack(L, call.function), savestack(L, L->base));
  /* No script goes on after it has caught the end of its budget. */
  if (status && !raft_pay()) luaL_error(L, "out of steps");
  StkId first = L->base + index - 2;
  setbvalue(first, !status);
  return L->top - first;
}

/* The upvalues of these are the handler of errors, and a function that calls its first argument. */
static int direct_pcall(lua_State *L) {
  int is_native = iscfunction(L->base);
  if (is_native) {
    lua_pushvalue(L, lua_upvalueindex(2)); /* gives it the name that its errors have */
    lua_insert(L, 1);
  }
  lua_pushvalue(L, lua_upvalueindex(1));
  lua_insert(L, 1);
  return call_protected(L, 2, is_native ? 0 : 2);
}

static int direct_xpcall(lua_State *L) {
  lua_settop(L, 2);
  lua_pushvalue(L, 1);
  lua_pushvalue(L, lua_upvalueindex(1));
  lua_replace(L, 1);
  /* The errors of the sandbox's functions would name a hidden frame. */
  return call_protected(L, 3, clvalue(L->base + 2)->l.env != hvalue(gt(L)));
}

_Bool raft_is_protected_call(lua_State *L, const lua_Debug *frame) {
  const TValue *function = L->base_ci[frame->i_ci].func;
  lua_CFunction native = frame->i_ci > 0 && iscfunction(function) ? clvalue(function)->c.f : NULL;
  return native == direct_pcall || native == direct_xpcall;
}

static int protect(lua_State *L, StkId given, int count, const Direct *direct) {
  if (count < 1 || !ttisfunction(given)) return DECLINED;
  raft_meter.steps += PROTECTED + count;
  return redirect(L, given, direct);
}

static int protect_with_handler(lua_State *L, StkId given, int count, const Direct *direct) {
  return count > 1 && ttisfunction(given + 1) ? protect(L, given, count, direct) : DECLINED;
}

/* Returns the script's handler, which direct_xpcall has put above the sandbox's. */
static int find_handler(lua_State *L, StkId given, int count, const Direct *direct) {
  return push(L, restorestack(L, L->errfunc) + 1);
}

/* `locate`, which `handle` calls last. Most errors need no new text, and no place. */
static int locate(lua_State *L, StkId given, int count, const Direct *direct) {
  int is_own = ttisstring(given) && !strncmp(svalue(given), "sandbox:", sizeof "sandbox:" - 1);
  return is_own || L->ci->nresults != 1 ? redirect(L, given, direct) : push(L, given);
}

/* The sandbox's own helpers. */

/* `pairs` and `ipairs`. The target is the iterator, and the number says whether it begins at 0. */
static int iterate(lua_State *L, StkId given, int count, const Direct *direct) {
  if (count < 1 || !ttistable(given)) return DECLINED;
  setclvalue(L, L->top, direct->target);
  L->top++;
  return 1 + push(L, given) + (direct->number ? push_number(L, 0) : push(L, luaO_nilobject));
}

static int make_index(lua_State *L, StkId given, int count, const Direct *direct) {
  return is_index(given) ? push_number(L, (int)nvalue(given)) : DECLINED;
}

static int find_coroutine(lua_State *L, StkId given, int count, const Direct *direct) {
  if (L->baseCcalls == 1) return push(L, luaO_nilobject); /* that of the run itself */
  setthvalue(L, L->top, L);
  L->top++;
  return 1;
}

static int charge(lua_State *L, StkId given, int count, const Direct *direct) {
  raft_meter.steps += nvalue(given);
  return 0;
}

static int pay(lua_State *L, StkId given, int count, const Direct *direct) {
  raft_meter.steps += nvalue(given);
  int has_paid = raft_pay();
  setbvalue(L->top, has_paid);
  L->top++;
  return 1;
}

static int count_values(lua_State *L, StkId given, int count, const Direct *direct) {
  raft_meter.steps += count;
  return 0;
}

/* Returns the results of a protected call that has succeeded, without the first `number`. */
static int pass_on(lua_State *L, StkId given, int count, const Direct *direct) {
  return count > 0 && !l_isfalse(given) ? count - direct->number : DECLINED;
}

static const struct { const char *name; raft_Attempt *attempt; raft_Price *price; lua_CFunction native; } KINDS[] = {
  {"rust", call_rust}, {"iterator", call_rust_with_upvalues}, {"binds", bind},
  {"scans", call_original, of_scanning}, {"slices", call_original, of_slicing},
  {"selects", call_original, of_selecting}, {"names", call_original, of_naming},
  {"accesses", call_original, of_accessing}, {"changes", call_original, of_changing},
  {"shifts", call_original, of_shifting}, {"sorts", call_original, of_sorting},
  {"pcall", protect, NULL, direct_pcall}, {"xpcall", protect_with_handler, NULL, direct_xpcall},
  {"handler", find_handler}, {"locate", locate}, {"integer", make_index}, {"running", find_coroutine},
  {"iterates", iterate}, {"passes on", pass_on},
  {"charges", charge}, {"pays", pay}, {"counts", count_values},
};

int raft_call_directly(lua_State *L, ptrdiff_t function, int wanted) {
  luaD_checkstack(L, LUA_MINSTACK);
  StkId given = restorestack(L, function) + 1;
  const Direct *direct = G(L)->directs + clvalue(given - 1)->l.direct;
  int count = L->top - given, results = direct->attempt(L, given, count, direct);
  if (results == REDIRECTED) return luaD_precall(L, restorestack(L, function), wanted);
  return finish(L, function, count, results, wanted) ? PCRC : DECLINED;
}

/* For Lua: takes a function, the name of a kind, and the target and the number that this needs. If
   the kind has a native function, that becomes the target, with these two as its upvalues. */
int raft_direct(lua_State *L) {
  global_State *all = G(L);
  const char *name = luaL_checkstring(L, 2);
  size_t kind = 0, kinds = sizeof KINDS / sizeof *KINDS;
  while (kind < kinds && strcmp(name, KINDS[kind].name)) kind++;
  if (kind == kinds || !isLfunction(L->base) || all->direct_count == UCHAR_MAX)
    return luaL_error(L, "cannot call a function directly that %s", name);
  int number = lua_tointeger(L, 4);
  lua_settop(L, 4);
  if (KINDS[kind].native) lua_pushcclosure(L, KINDS[kind].native, 2);
  lua_settop(L, 3);
  Closure *target = lua_isfunction(L, 3) ? clvalue(L->base + 2) : NULL;
  /* The registry keeps the target from the collector. */
  Direct *direct = all->directs + ++all->direct_count;
  lua_pushlightuserdata(L, direct);
  lua_insert(L, 3);
  lua_rawset(L, LUA_REGISTRYINDEX);
  *direct = (Direct){KINDS[kind].attempt, KINDS[kind].price, target, number};
  clvalue(L->base)->l.direct = all->direct_count;
  return 0;
}

/* For Lua: takes a read-only proxy and its contents, which its metatable keeps from the collector.
   Reading a field then goes straight to these, and direct calls leave the proxy to the sandbox. */
int raft_mark_read_only(lua_State *L) {
  luaL_checktype(L, 1, LUA_TTABLE);
  luaL_checktype(L, 2, LUA_TTABLE);
  if (G(L)->proxy_count == UCHAR_MAX) return luaL_error(L, "too many read-only tables");
  hvalue(L->base)->proxy = ++G(L)->proxy_count;
  G(L)->contents[G(L)->proxy_count] = hvalue(L->base + 1);
  return 0;
}

/* Calls a guard of the running function, and leaves its result just above the top of the stack.
   The older levels call it before each such instruction. Returns 0 in the sandbox's own code. */
int raft_guard(lua_State *L, const char *name, const TValue *one, const TValue *other) {
  const TValue *guard = luaH_getstr(curr_func(L)->l.env, luaS_new(L, name));
  if (!ttisfunction(guard)) return 0;
  push(L, guard);
  push(L, one);
  push(L, other);
  luaD_call(L, L->top - 3, 1);
  L->top--;
  return 1;
}
