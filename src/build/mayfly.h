/* Declarations for lua.patch. Every Lua source file is compiled with this header.
 *
 * Work is counted in units of one VM instruction, which is about 5 ns. The weights are part of
 * a level: all nodes must stop a script at the same point, so changing one needs a new level. A
 * count must never depend on an address or on the secret hash of the string table. */

#ifndef MAYFLY_H
#define MAYFLY_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h> /* Before Lua defines `getline` as a macro. */

struct luaL_Buffer;
struct lua_State;
struct lua_TValue;
union TString;

/* The context of this thread's Lua state; `Context` in src/sys/lua describes the fields. They
 * are kept out of Lua's structures, whose sizes count toward the limits of scripts. */
struct mayfly_context {
  int64_t left;
  struct mayfly_undo *undo;
  uint32_t permanent_ids;
  uint32_t stale_ids;
  uint32_t last_id;
  uint8_t models_cache;
};

/* The first fields of `Arena` in src/sys/lua/arena: mlua's allocator, and its state. */
struct mayfly_arena {
  void *(*outer)(void *account, void *block, size_t old_size, size_t size);
  void *account;
};

extern __thread struct mayfly_context mayfly __attribute__((tls_model("initial-exec")));

#define EXHAUSTED __builtin_expect(mayfly.left < 0, 0)

/* Never raises an error, so it is safe anywhere. */
#define COUNT(units) ((void)(mayfly.left -= (int64_t)(units)))

/* Only for code that always runs in a protected call. Hooks and finalizers are left to finish. */
#define CHECK(L) (EXHAUSTED ? mayfly_interrupt(L) : (void)0)
#define SPEND(L, units) (COUNT(units), CHECK(L))

/* Follows a collision chain. Short chains are included in the cost of an instruction. */
#define NEXT_NODE(n, steps) (++(steps) > 4 ? COUNT(2) : (void)0, gnext(n))

/* Records an access to a cache line of a table's slots, or to a function. */
#define TOUCH(object, line) \
  (__builtin_expect(mayfly.models_cache, 0) ? mayfly_touch(object, line) : (void)0)

/* Precedes every write to a table or an upvalue. Lua does not use this bit of `marked`. */
#define FROZENBIT 7
#define THAW(L, object) (testbit((object)->marked, FROZENBIT) ? mayfly_thaw(L, object) : (void)0)

/* C leaves these conversions undefined out of range. The results are those of x86-64. */
static inline int mayfly_to_int(double n) {
  return n > -2147483649.0 && n < 2147483648.0 ? (int)n : INT32_MIN;
}

static inline int64_t mayfly_to_signed(double n) {
  return n >= -0x1p63 && n < 0x1p63 ? (int64_t)n : INT64_MIN;
}

static inline uint64_t mayfly_to_unsigned(double n) {
  if (n >= 0x1p63) return n < 0x1p64 ? (uint64_t)n : 0;
  return (uint64_t)mayfly_to_signed(n);
}

/* The sign and payload of a NaN depend on the processor. Scripts see the 0/0 of x86-64. */
static inline double mayfly_canonical(double n) {
  return n != n ? -__builtin_nan("") : n;
}

void mayfly_interrupt(struct lua_State *L);
void *mayfly_at_memory_limit(struct lua_State *L, void *block, size_t old_size, size_t size);
struct mayfly_arena *mayfly_arena_of(struct lua_State *L);
int mayfly_check_stack_of(struct lua_State *L, struct lua_State *coroutine, int slots);
void mayfly_touch(const void *object, uint32_t line);
void mayfly_count_call(struct lua_State *L);
int mayfly_digits_cost(double n);
void mayfly_clear_id(void *object);
void mayfly_assign_id(const struct lua_TValue *key);
uint32_t mayfly_object_hash(const struct lua_TValue *key);
uint32_t mayfly_key_hash(const char *text, size_t len);
int mayfly_compare(const union TString *left, const union TString *right);
void mayfly_format_number(char *out, double n);
int mayfly_format_plain(struct luaL_Buffer *out, char conversion, int argument);
int mayfly_parse_digits(const char *text, double *n);

/* In heap.c. */
void mayfly_note_string(uint32_t secret_hash);
void mayfly_thaw(struct lua_State *L, void *frozen);

/* In src/sys/lua. */
void *mayfly_arena_allocate(void *arena, void *block, size_t old_size, size_t size);
uint32_t mayfly_secret_hash(const char *text, size_t len);
uint32_t mayfly_stable_hash(const char *text, size_t len);
double mayfly_pow(double base, double exponent);

#endif
