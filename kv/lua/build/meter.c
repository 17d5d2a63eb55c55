/* The functions of meter.h, and those that src/lib.rs calls. */

#include "luaconf.h"

_Static_assert(sizeof(long) == 8 && sizeof(void *) == 8, "sizes of Lua's values are replicated state");

_Thread_local raft_Meter raft_meter;

void raft_meter_reset(_Bool is_on, size_t most_bytes) {
  raft_meter = (raft_Meter){.is_on = is_on, .run = raft_meter.run + 1, .most_bytes = most_bytes};
}

size_t raft_meter_bytes(void) { return raft_meter.bytes > 0 ? raft_meter.bytes : 0; }

size_t raft_meter_take_steps(void) {
  size_t steps = raft_meter.steps;
  raft_meter.steps = 0;
  return steps;
}

int raft_refuses(int is_metered, size_t length) {
  ptrdiff_t needed = raft_meter.bytes + 2 * (ptrdiff_t)length;
  if (!is_metered || length < (64 << 10) || needed <= raft_meter.most_bytes) return 0;
  raft_meter.bytes = needed;
  return 1;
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

double raft_modulo(double dividend, double divisor) {
  double times = floor(dividend / divisor);
  if (!raft_meter.is_on) return dividend - times * divisor;
  volatile double rounded = times * divisor;
  return dividend - rounded;
}
