/* The functions of meter.h, and those that src/lib.rs calls. */

#include <string.h>

#include "luaconf.h"

_Static_assert(sizeof(long) == 8 && sizeof(void *) == 8, "sizes of Lua's values are replicated state");

_Thread_local raft_Meter raft_meter;

void raft_meter_reset(_Bool is_on, size_t most_bytes) {
  raft_meter = (raft_Meter){.is_on = is_on, .run = raft_meter.run + 1, .most_bytes = most_bytes};
}

enum {
  /* The size below which an allocation is counted afterwards. */
  SMALL = 64 << 10,
  /* About what a core's own caches hold, and the shared one. Each has the price of a miss. */
  NEAR_CACHE = 4 << 20, NEAR_MISS = 4,
  FAR_CACHE = 16 << 20, FAR_MISS = 12,
  /* The price of multiplying or dividing with a subnormal number, for which processors trap. */
  SUBNORMAL = 8,
};

void raft_meter_make_strict(size_t bytes) {
  raft_meter.is_strict = 1;
  raft_meter.bytes = bytes;
}

void raft_meter_hash_nans_alike(void) { raft_meter.hashes_nans_alike = 1; }

void raft_meter_set_in_host(_Bool is_in_host) {
  raft_meter.is_in_host = is_in_host;
  raft_meter.reserved = 0;
}

size_t raft_meter_bytes(void) { return raft_meter.reserved + (raft_meter.bytes > 0 ? raft_meter.bytes : 0); }

size_t raft_meter_take_steps(void) {
  if (raft_meter.is_strict && raft_meter.bytes > NEAR_CACHE)
    raft_meter.miss = raft_meter.bytes > FAR_CACHE ? FAR_MISS : NEAR_MISS;
  size_t steps = raft_meter.steps;
  raft_meter.steps = 0;
  return steps;
}

int raft_refuses(int is_metered, size_t length) {
  ptrdiff_t needed = raft_meter.bytes + 2 * (ptrdiff_t)length;
  if (!is_metered || length < SMALL) return 0;
  if (needed > raft_meter.most_bytes) {
    raft_meter.bytes = needed;
    return 1;
  }
  if (raft_meter.is_strict && length > raft_meter.joined) {
    raft_meter.bytes += length - raft_meter.joined;
    raft_meter.joined = length;
  }
  return 0;
}

int raft_lacks(size_t size) {
  if (!raft_meter.is_strict || size < SMALL) return 0;
  if (raft_meter.is_in_host) {
    if (raft_meter.reserved < 2 * (ptrdiff_t)size) raft_meter.reserved = 2 * size;
    return 0;
  }
  if (raft_meter.bytes + (ptrdiff_t)size <= raft_meter.most_bytes) return 0;
  raft_meter.bytes += size;
  return 1;
}

static size_t fold(size_t one, size_t other) {
  unsigned __int128 product = (unsigned __int128)one * other;
  return product ^ product >> 64;
}

unsigned raft_bucket(const char *text, size_t length, size_t secret) {
  size_t factor = fold(secret, 0x9e3779b97f4a7c15) | 1, hash = fold(secret ^ length, factor), word;
  for (; length >= sizeof word; text += sizeof word, length -= sizeof word) {
    memcpy(&word, text, sizeof word);
    hash = fold(hash ^ word, factor);
  }
  for (word = 0; length > 0; length--) word = word << 8 | (unsigned char)*text++;
  return fold(fold(hash ^ word, factor), 0x9e3779b97f4a7c15);
}

int raft_int(double number) {
  return !raft_meter.is_on || fabs(number) < 0x1p31 ? (int)number : INT_MIN;
}

long raft_long(double number) {
  return !raft_meter.is_on || fabs(number) < 0x1p63 ? (long)number : LONG_MIN;
}

unsigned long raft_unsigned(double number) {
  if (!raft_meter.is_on) return (unsigned long)number;
  return number >= 0x1p63 ? raft_long(number - 0x1p63) ^ LONG_MIN : raft_long(number);
}

double raft_printed(double number) {
  return raft_meter.is_on && isnan(number) ? copysign(number, -1) : number;
}

static int is_subnormal(double number) { return fabs(number) < 0x1p-1022 && number != 0; }

double raft_counted(double result, double one, double other) {
  if (is_subnormal(result) || is_subnormal(one) || is_subnormal(other)) raft_count(SUBNORMAL);
  return result;
}

double raft_modulo(double dividend, double divisor) {
  double times = floor(raft_counted(dividend / divisor, dividend, divisor));
  if (!raft_meter.is_on) return dividend - times * divisor;
  volatile double rounded = times * divisor;
  return dividend - rounded;
}
