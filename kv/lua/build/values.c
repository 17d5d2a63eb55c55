/* The parts of src/values.rs that need Lua's macros or the layout of its structures. */

#define LUA_CORE

#include "lua.h"

#include "lgc.h"
#include "lstate.h"
#include "ltable.h"

void raft_push(lua_State *L, const TValue *value) {
  setobj2s(L, L->top, value);
  L->top++;
}

/* The value stays where it is until the next one is pushed. */
const TValue *raft_pop(lua_State *L) { return --L->top; }

void raft_set(lua_State *L, Table *table, const TValue *key, const TValue *value) {
  setobj2t(L, luaH_set(L, table, key), value);
  luaC_barriert(L, table, value);
}

void raft_set_element(lua_State *L, Table *table, int index, const TValue *value) {
  setobj2t(L, luaH_setnum(L, table, index), value);
  luaC_barriert(L, table, value);
}

Table *raft_metatable(const Table *table) { return table->metatable; }

/* Returns whether a glance tells that no key is a string. */
_Bool raft_lacks_names(const Table *table) { return !table->lsizenode && !ttisstring(gkey(table->node)); }
