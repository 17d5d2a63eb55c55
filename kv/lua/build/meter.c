/* The functions of meter.h, and those that src/meter.rs calls. */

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
  /* The price of multiplying or dividing with a subnormal number, for which processors trap. */
  SUBNORMAL = 8,
};

raft_Meter *raft_meter_of_thread(void) { return &raft_meter; }

void raft_meter_set_in_host(_Bool is_in_host) {
  raft_meter.is_in_host = is_in_host;
  raft_meter.reserved = 0;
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

int raft_print_whole(char *text, double number) {
  if (!(fabs(number) < 1e14) || (long)number != number) return 0;
  char digits[16], *first = digits + sizeof digits;
  long rest = fabs(number);
  *--first = 0;
  do *--first = '0' + rest % 10; while (rest /= 10);
  if (signbit(number)) *--first = '-';
  strcpy(text, first);
  return 1;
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
