//! Patches to Lua's C source. While the meter (`meter.h`) is off, they do not change how a script
//! behaves.

/// A file name, a text that must occur in that file exactly once, and its replacement. An `@` in
/// the replacement stands for the original text.
pub type Patch = (&'static str, &'static str, &'static str);

#[rustfmt::skip]
pub const PATCHES: &[Patch] = &[
    // Include the meter's header last, because it overrides some of Lua's definitions.
    ("luaconf.h", "** without modifying the main part of the file.\n*/", "@\n#include \"meter.h\""),

    // Lua hashes at most 32 bytes of a string, so long, similar strings (such as job payloads)
    // collide. Hash all bytes instead.
    ("lstate.h", "lu_byte gcstate;", "@ lu_byte hashes_all;"),
    ("lstate.c", "g = &((LG *)L)->g;", "@ g->hashes_all = raft_meter.is_on;"),
    ("lstring.c", "(l>>5)+1", "G(L)->hashes_all ? 1 : @"),

    // The full hash determines the order of `pairs`. The string table uses a second hash that
    // scripts cannot observe, so the full hash is only computed for new strings.
    ("lstring.c", "for (l1=l; l1>=step; l1-=step)", "if (0)"),
    ("lobject.h", "lu_byte reserved;", "@ unsigned int bucket;"),
    ("lstring.c", "gco2ts(p)->hash;", "gco2ts(p)->bucket;"),
    ("lstring.c", "h = lmod(h, tb->size);", "ts->tsv.bucket = bucket; h = lmod(bucket, tb->size);"),
    ("lstring.c", "unsigned int h) {", "unsigned int h, unsigned int bucket) {"),
    ("lstring.c", "size_t l1;", "@ unsigned int bucket = raft_bucket(str, l, (size_t)G(L));"),
    ("lstring.c", "lmod(h, G(L)->strt.size)", "lmod(bucket, G(L)->strt.size)"),

    // Count an allocation only if it is made by a coroutine of the current run.
    ("lstate.h", "lu_byte allowhook;", "@ lu_byte is_metered;"),
    ("lstate.c", "L->allowhook = 1;", "@ L->is_metered = 0;"),
    ("lstate.c", "stack_init(L1, L);", "@ L1->is_metered = raft_meter.most_bytes > 0;"),
    ("lmem.c", "return block;", "raft_count_bytes(L, nsize, osize); @"),
    // Leftovers of earlier runs must not affect the memory count: already interned strings, the
    // string table, the concatenation buffer, and the userdata that mlua reuses.
    ("lobject.h", "unsigned int hash;", "@ size_t run;"),
    ("lstring.c", "ts->tsv.reserved = 0;", "@ ts->tsv.run = 0;"),
    ("lstring.c", "changewhite(o);", "@ raft_count_string(L, ts);"),
    ("lstring.c", "return newlstr(L, str, l, h);", "{ TString *made; \
        for (l1 = l; l1 >= step; l1 -= step) h ^= (h << 5) + (h >> 2) + (unsigned char)str[l1 - 1]; \
        raft_uncounted(L, made = newlstr(L, str, l, h, bucket)); \
        raft_count_string(L, made); return made; }"),
    ("lstring.c", "u = cast(Udata *, luaM_malloc(L, s + sizeof(Udata)))", "raft_uncounted(L, @)"),
    ("lzio.c", "luaZ_resizebuffer(L, buff, n)", "raft_uncounted(L, @)"),
    // Lua allocates a slot for a key before it consults `__newindex`, which would grow even the
    // sandbox's read-only tables.
    ("lvm.c", "luaH_set(L, h, key); /* do a primitive set */", "raft_meter.is_on \
        && fasttm(L, h->metatable, TM_NEWINDEX) ? (TValue *)luaH_get(h, key) : @"),
    // Concatenation is the only instruction that can allocate a multiple of the script's current
    // memory, so check the limit first.
    ("lvm.c", "buffer = luaZ_openspace(", "\
        if (raft_refuses(L->is_metered, tl)) luaG_runerror(L, \"out of memory\"); @"),

    // Count the work of instructions whose cost depends on their operands.
    ("lvm.c", "if (ttisnumber(obj)) return obj;",
        "@ if (ttisstring(obj)) raft_meter.steps += RAFT_NUMBER + tsvalue(obj)->len;"),
    ("lvm.c", "lua_number2str(s, n);", "n = raft_printed(n); if (!raft_print_whole(s, n)) @ raft_meter.steps += 4 * RAFT_NUMBER;"),
    ("lvm.c", "size_t lr = rs->tsv.len;", "@ raft_meter.steps += (ll < lr ? ll : lr) / 8;"),
    ("lvm.c", "l += len;", "raft_meter.steps += 4; @"),
    ("ldo.c", "/* move results to correct place */", "raft_meter.steps += (L->top - firstResult) / 8; @"),
    ("ltable.c", "/* try first array part */", "@ raft_count_place(L);"),
    ("ltable.c", "/* then hash part */", "@ raft_count_place(L);"),
    ("ltable.c", "Node *n = hashnum(t, nk);\n    do {", "int met = 0; @ raft_count_key(n, met);"),
    ("ltable.c", "Node *n = hashstr(t, key);\n  do {", "int met = 0; @ raft_count_key(n, met);"),
    ("ltable.c", "Node *n = mainposition(t, key);\n      do {", "int met = 0; @ raft_count_key(n, met);"),
    ("ltable.c", "Node *n = mainposition(t, key);\n    do {", "int met = 0; @ raft_count_key(n, met);"),
    ("ltable.c", "Node *nold = t->node;", "@ if (L->is_metered) raft_meter.steps += oldasize + 4 * twoto(oldhsize);"),

    // From level 12 on, large allocations are refused before they happen. Stack growth cannot be
    // refused while mlua requests it, so a stack is charged in advance for its next growth.
    ("ltable.c", "resize(L, t, nasize, totaluse - na);", "\
        if (raft_lacks((nasize == t->sizearray ? 0 : nasize * sizeof(TValue)) \
            + (totaluse == na ? 0 : twoto(ceillog2(totaluse - na)) * sizeof(Node)))) \
          luaG_runerror(L, \"out of memory\"); @"),
    ("lstrlib.c", "if (end > (ptrdiff_t)l) end = (ptrdiff_t)l;",
        "@ if (start <= end && raft_lacks(end - start)) luaL_error(L, \"out of memory\");"),
    ("ldo.c", "int realsize = newsize + 1 + EXTRA_STACK;", "@ if (raft_meter.is_strict && L->is_metered) \
        raft_meter.bytes += 2 * (ptrdiff_t)sizeof(TValue) * (realsize - L->stacksize);"),

    // Level 12 also counts more kinds of work, and checks the limits after every instruction that
    // can be expensive.
    ("lvm.c", "{x;}; base = L->base; }", "{x;}; base = L->base; raft_check_limits(L); }"),
    ("lvm.c", "reentry:  /* entry point */", "@ raft_meter.steps += raft_meter.miss; raft_check_limits(L);"),
    ("lvm.c", "if (nresults >= 0) L->top = L->ci->top;", "@ raft_check_limits(L);"),
    ("lvm.c", "setnvalue(ra, cast_num(luaH_getn(hvalue(rb))));", "@ raft_check_limits(L);"),
    ("lvm.c", "setnvalue(ra, luai_numsub(nvalue(ra), nvalue(pstep)));", "@ raft_check_limits(L);"),
    ("lvm.c", "case OP_GETTABLE: {", "@ raft_meter.steps += raft_meter.miss;"),
    ("lvm.c", "case OP_SETTABLE: {", "@ raft_meter.steps += raft_meter.miss;"),
    ("lvm.c", "case OP_SELF: {", "@ raft_meter.steps += raft_meter.miss;"),
    ("lvm.c", "t = tm;  /* else repeat", "raft_count(3 + 2 * raft_meter.miss); @"),
    ("lvm.c", "t = &temp;", "raft_count(3 + 2 * raft_meter.miss); @"),
    ("ltable.c", "j *= 2;", "@ raft_count(2);"),
    ("ltable.c", "while (!ttisnil(luaH_getnum(t, i))) i++;", "@ raft_count(i * (1 + raft_meter.miss));"),
    ("lfunc.c", "pp = &p->next;", "@ raft_count(1);"),

    // Shortcuts (see `shortcuts.c`). The new field fits into padding, because the size of a closure
    // counts towards the memory limit and so must not change.
    ("lobject.h", "lu_byte nupvalues;", "@ signed char shortcut;"),
    ("lfunc.c", "c->l.isC = 0;", "@ c->l.shortcut = 0;"),
    ("ldo.c", "Proto *p = cl->p;", "@ if (cl->shortcut && raft_take_shortcut(L, funcr, nresults)) return PCRC; \
        if (cl->direct) { int called = raft_call_directly(L, funcr, nresults); if (called >= 0) return called; }"),

    // Direct calls (see `direct.c`). The new fields of closures and tables also fit into padding.
    ("lobject.h", "signed char shortcut;", "@ lu_byte direct;"),
    ("lfunc.c", "c->l.shortcut = 0;", "@ c->l.direct = 0;"),
    ("lobject.h", "lu_byte lsizenode;", "@ lu_byte proxy; lu_byte is_kept;"),
    ("ltable.c", "t->metatable = NULL;", "@ t->proxy = 0; t->is_kept = raft_meter.keeps;"),
    ("lstate.h", "UpVal uvhead;", "struct raft_Direct directs[UCHAR_MAX + 1]; lu_byte direct_count; \
        Table *contents[UCHAR_MAX + 1]; lu_byte proxy_count; \
        struct raft_Saved *saved; @"),
    ("lstate.c", "g->mainthread = L;", "@ g->direct_count = g->proxy_count = 0; g->saved = NULL;"),
    ("lvm.c", "const TValue *res = luaH_get(h, key);", "if (h->proxy) h = G(L)->contents[h->proxy]; @"),
    ("ltablib.c", "return lua_lessthan(L, a, b);", "return raft_count_comparison(L), lua_lessthan(L, a, b);"),
    ("lvm.c", "Protect(luaV_settable(L, ra, RKB(i), RKC(i)));", "\
        if (raft_has_address(RKB(i)) && raft_meter.is_direct) { \
          Protect(raft_guard(L, \"(key)\", RKB(i), RKB(i))); ra = RA(i); \
        } @"),
    ("lvm.c", "arith_op(luai_numpow, TM_POW);", "if (raft_meter.is_direct) { \
          TValue *rb = RKB(i), *rc = RKC(i); int is_done = ttisnumber(rb) && ttisnumber(rc); \
          if (is_done) { raft_meter.steps += RAFT_POWER; setnvalue(ra, raft_power(nvalue(rb), nvalue(rc))); continue; } \
          Protect(is_done = raft_guard(L, \"(power)\", rb, rc)); \
          if (is_done) { setobjs2s(L, RA(i), L->top); continue; } \
        } @"),
    // When `error` looks up its source position, report a directly called `pcall` as a function of
    // the sandbox.
    ("lauxlib.c", "lua_getinfo(L, \"Sl\", &ar);", "\
        if (raft_is_protected_call(L, &ar)) { lua_pushliteral(L, \"sandbox:0: \"); return; } @"),

    // Save the tables and upvalues of a cached library before a run modifies them, so that they can
    // be restored (see `kept.c`).
    ("lobject.h", "TValue *v;  /* points", "lu_byte is_kept; @"),
    ("lfunc.c", "uv->v = level;", "@ uv->is_kept = raft_meter.keeps;"),
    ("lfunc.c", "setnilvalue(uv->v);", "@ uv->is_kept = 0;"),
    ("lvm.c", "setobj(L, uv->v, ra);", "if (uv->is_kept && !raft_meter.keeps) raft_save_upvalue(L, uv); @"),
    ("ltable.c", "TValue *luaH_set (lua_State *L, Table *t, const TValue *key) {", "@ raft_before_change(L, t);"),
    ("ltable.c", "TValue *luaH_setnum (lua_State *L, Table *t, int key) {", "@ raft_before_change(L, t);"),
    ("lapi.c", "hvalue(obj)->metatable = mt;", "raft_before_change(L, hvalue(obj)); @"),
    ("ltable.c", "static Node *hashnum (", "const Node *const raft_no_nodes = dummynode; @"),
    // The garbage collector and the metamethod cache must not modify a cached library's tables
    // either: the keys of removed fields determine where new keys go, and the lookup of a missing
    // metamethod is metered.
    ("lgc.c", "removeentry(n);  /* remove empty entries */", "{ if (h->is_kept) { markvalue(g, gkey(n)); } else removeentry(n); }"),
    ("ltm.c", "events->flags |=", "if (!events->is_kept) @"),

    // Make results deterministic where processors or C libraries differ.
    ("lcode.c", "case OP_POW: r =", "case OP_POW: if (raft_meter.is_on) return 0; r ="),
    // NaN is never a key, but looking it up is metered, and its bit pattern (and so its hash)
    // differs between processors.
    ("ltable.c", "if (luai_numeq(n, 0))", "if (luai_numeq(n, 0) || (isnan(n) && raft_meter.is_direct))"),
    ("lstrlib.c", "(int)luaL_checknumber(L, arg)", "raft_int(luaL_checknumber(L, arg))"),
    ("lstrlib.c", "(LUA_INTFRM_T)luaL_checknumber(L, arg)", "raft_long(luaL_checknumber(L, arg))"),
    ("lstrlib.c", "(unsigned LUA_INTFRM_T)luaL_checknumber(L, arg)", "raft_unsigned(luaL_checknumber(L, arg))"),
    ("lstrlib.c", "(double)luaL_checknumber(L, arg)", "raft_printed(@)"),

    // CVE-2025-49844: the collector could free the name of a chunk while it is compiled.
    ("lparser.c", "luaX_setinput(L, &lexstate, z, luaS_new(L, name));",
        "setsvalue2s(L, L->top, luaS_new(L, name)); incr_top(L); @"),
    ("lparser.c", "return funcstate.f;\n}", "L->top--; @"),
    // CVE-2025-46817: signed overflows in the bounds of `unpack`, and in the lowest index.
    ("lbaselib.c", "n = e - i + 1;", "n = (long long)e - i < INT_MAX ? e - i + 1 : 0;"),
    ("ltable.c", "cast(unsigned int, key-1) <", "cast(unsigned int, key) - 1 <"),
    // CVE-2025-46819: the count of `=` in the bracket of a long string could overflow.
    ("llex.c", "    count++;", "if (count > INT_MAX / 4) luaX_lexerror(ls, \"bracket too long\", 0); @"),
];
