/* What the changes of patches.rs call. Whatever is counted here is replicated state: it must not
   depend on addresses, on earlier runs or on the processor. */

#include <math.h>
#include <stddef.h>

/* src/meter.rs has the same fields. */
typedef struct {
  /* Whether the rules of level 10 hold. */
  int is_on;
  /* Differs for each run, and is never 0 in one. */
  size_t run;
  /* The memory of the run, garbage included, and its limit, which is 0 between runs. */
  ptrdiff_t bytes, most_bytes;
  /* Work besides the instructions, until it is paid for. */
  size_t steps;
  /* Whether the rules of level 12 hold. The fields below are used only then. */
  int is_strict;
  /* Whether Rust code has called Lua. An error must not pass through that. */
  int is_in_host;
  /* The room that a table of that code needs for its next growth. */
  ptrdiff_t reserved;
  /* The longest string that was joined, and so the size of the buffer for that. */
  size_t joined;
  /* The price of reaching a value, which rises once the run's memory exceeds the caches. */
  size_t miss;
  /* Whether the rules of level 14 hold. */
  int is_direct;
  /* Whether the tables and upvalues that are made now are kept for later runs. See kept.c. */
  int keeps;
} raft_Meter;

extern _Thread_local raft_Meter raft_meter;

/* The price of reading a number from a string, without its bytes. */
#define RAFT_NUMBER 16
/* The bytes of a string besides its text; from level 12 on, with its place among all strings. */
#define RAFT_STRING (raft_meter.is_strict ? 64 : 48)
/* The unpaid steps at which the limits are checked before the next instruction. */
#define RAFT_MAX_UNPAID 8192

/* Work that counts from level 12 on. */
#define raft_count(more) (raft_meter.steps += raft_meter.is_strict ? (more) : 0)

/* The hook alone would let hundreds of expensive instructions pass after a limit is exceeded. */
#define raft_check_limits(L) \
  if (raft_meter.is_strict \
      && (raft_meter.steps > RAFT_MAX_UNPAID || raft_meter.bytes > raft_meter.most_bytes)) \
    (L)->hookcount = 1

#define raft_count_bytes(L, new, old) \
  if ((L)->is_metered) { \
    raft_meter.bytes += (ptrdiff_t)(new) - (ptrdiff_t)(old); \
    if ((new) > 0) raft_meter.steps += 8 + (new) / 16; \
  }

#define raft_uncounted(L, statement) \
  do { \
    lu_byte was_metered = (L)->is_metered; \
    (L)->is_metered = 0; \
    statement; \
    (L)->is_metered = was_metered; \
  } while (0)

/* A string takes memory once in a run, and is hashed each time. */
#define raft_count_string(L, string) \
  if ((L)->is_metered) { \
    raft_meter.steps += (string)->tsv.len / 4; \
    if ((string)->tsv.run != raft_meter.run) raft_meter.bytes += RAFT_STRING + (string)->tsv.len; \
    (string)->tsv.run = raft_meter.run; \
  }

/* The tables of mlua and of the sandbox are never traversed in a run if addresses are their keys.
   The result of a run is traversed outside of its coroutine. */
#define raft_count_place(L) raft_meter.steps += (L)->is_metered | raft_meter.is_strict

/* Keys that collide. The few numbers and strings in tables with addresses as keys stay free. */
#define raft_count_key(node, met) \
  if ((ttisnumber(gkey(node)) || ttisstring(gkey(node))) && ++(met) > 16) raft_meter.steps++

/* Returns whether a string of this length, and the buffer in which it is made, exceed the limit.
   Then the run is over. Short ones pass, since mlua makes some where it expects no error. */
int raft_refuses(int is_metered, size_t length);

/* Likewise for a string or the parts of a table of this size, from level 12 on. */
int raft_lacks(size_t size);

void raft_meter_set_in_host(_Bool is_in_host);

/* Returns the place of a string in the table of all strings. Scripts can make Lua's own hashes
   collide, and the search among those cannot be counted, since it meets strings of earlier runs. */
unsigned raft_bucket(const char *text, size_t length, size_t secret);

/* Conversions to integers. C leaves open what becomes of a number that does not fit; with the meter
   on, these do what x86-64 does. */
int raft_int(double number);
long raft_long(double number);
unsigned long raft_unsigned(double number);

/* Gives a NaN the sign that 0/0 has on x86-64. */
double raft_printed(double number);

/* Prints what `%.14g` would, much faster, if the number is whole and needs no exponent. */
int raft_print_whole(char *text, double number);

/* Counts a product or a quotient of these numbers, and returns it. */
double raft_counted(double result, double one, double other);

/* `%`, without fusing the product and the difference into one rounding, as compilers do for ARM. */
double raft_modulo(double dividend, double divisor);

/* Returns whether the shortcut of the function at this offset of the stack has answered its call. */
struct lua_State;
int raft_take_shortcut(struct lua_State *L, ptrdiff_t function, int wanted);

/* See direct.c. The first returns what luaD_precall does, or -1 if the Lua function must run. */
struct lua_TValue;
int raft_call_directly(struct lua_State *L, ptrdiff_t function, int wanted);
void raft_count_comparison(struct lua_State *L);
int raft_guard(struct lua_State *L, const char *name, const struct lua_TValue *one, const struct lua_TValue *other);
struct lua_Debug;
_Bool raft_is_protected_call(struct lua_State *L, const struct lua_Debug *frame);

/* This is in src/power.rs. */
double raft_power(double base, double exponent);
#define RAFT_POWER 24

#define raft_has_address(value) (ttype(value) > LUA_TSTRING && ttype(value) != LUA_TUSERDATA)

/* How a function is called directly. An attempt pushes the results and returns their number. */
struct raft_Direct;
typedef int raft_Attempt(struct lua_State *L, struct lua_TValue *given, int count, const struct raft_Direct *);
typedef long raft_Price(const struct lua_TValue *given, int count, int number);
struct raft_Direct { raft_Attempt *attempt; raft_Price *price; union Closure *target; int number; };

/* See kept.c. */
struct Table;
struct UpVal;
void raft_save_table(struct lua_State *L, struct Table *table);
void raft_save_upvalue(struct lua_State *L, struct UpVal *upvalue);
void raft_restore(struct lua_State *L);
extern const struct Node *const raft_no_nodes;

#define raft_before_change(L, table) if ((table)->is_kept && !raft_meter.keeps) raft_save_table(L, table)

#undef lua_number2integer
#define lua_number2integer(integer, number) ((integer) = raft_long(number))

#if defined(LUA_CORE)
#undef luai_nummul
#define luai_nummul(one, other) raft_counted((one) * (other), one, other)
#undef luai_numdiv
#define luai_numdiv(one, other) raft_counted((one) / (other), one, other)
#undef luai_nummod
#define luai_nummod(dividend, divisor) raft_modulo(dividend, divisor)
#endif
