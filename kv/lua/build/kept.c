/* What the top level of a library has made is kept for all calls of its functions, from level 14
   on. A call that changes such a table or upvalue first pays for saving it, and it is restored
   before the next run. So every call finds the same values in the same places.

   The top level can make neither metatables nor coroutines, so these need no such care. */

#define LUA_CORE

#include <string.h>

#include "lua.h"

#include "lmem.h"
#include "lstate.h"
#include "ltable.h"

_Static_assert(sizeof(Table) == 64 && sizeof(UpVal) == 40, "the marks must not change what memory counts");

typedef struct raft_Saved {
  struct raft_Saved *next;
  GCObject *object;
  union { Table table; TValue value; };
} Saved;

static Saved *save(lua_State *L, GCObject *object) {
  Saved *saved = luaM_new(L, Saved);
  saved->next = G(L)->saved;
  saved->object = object;
  return G(L)->saved = saved;
}

void raft_save_upvalue(lua_State *L, UpVal *upvalue) {
  save(L, obj2gco(upvalue))->value = *upvalue->v;
  upvalue->is_kept = 0;
}

/* The table goes on with copies of its parts. */
void raft_save_table(lua_State *L, Table *table) {
  const Table *old = memcpy(&save(L, obj2gco(table))->table, table, sizeof *table);
  table->is_kept = 0;
  table->array = luaM_newvector(L, old->sizearray, TValue);
  if (old->sizearray > 0) memcpy(table->array, old->array, old->sizearray * sizeof(TValue));
  if (old->node == raft_no_nodes) return;
  table->node = luaM_newvector(L, sizenode(old), Node);
  table->lastfree = table->node + (old->lastfree - old->node);
  for (int at = 0; at < sizenode(old); at++) {
    Node *node = gnode(table, at);
    *node = *gnode(old, at);
    if (gnext(node)) gnext(node) = table->node + (gnext(node) - old->node);
  }
}

/* The collector must not have run since the first object was saved. */
void raft_restore(lua_State *L) {
  for (Saved *saved; (saved = G(L)->saved); luaM_free(L, saved)) {
    G(L)->saved = saved->next;
    if (saved->object->gch.tt == LUA_TUPVAL) {
      UpVal *upvalue = gco2uv(saved->object);
      *upvalue->v = saved->value;
      upvalue->is_kept = 1;
    } else {
      Table *table = gco2h(saved->object);
      if (table->node != raft_no_nodes) luaM_freearray(L, table->node, sizenode(table), Node);
      luaM_freearray(L, table->array, table->sizearray, TValue);
      *table = saved->table;
    }
  }
}
