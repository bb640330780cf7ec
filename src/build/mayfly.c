/* The functions declared in mayfly.h, and those that src/sys/lua calls. */

/* The added fields fill padding, so a script uses as many bytes as with stock Lua. */
_Static_assert(sizeof(void *) != 8 ||
                   (sizeof(Table) == 64 && sizeof(TString) == 24 && sizeof(Udata) == 40 &&
                    sizeof(LClosure) == 48 && sizeof(lua_State) == 184),
               "the size of a Lua object has changed");

__thread struct mayfly_context mayfly = {.left = INT64_MAX};

struct mayfly_context *mayfly_context(void) { return &mayfly; }

/* A memory error is the only kind that does not run the script's error handler. */
void mayfly_interrupt(lua_State *L) {
  if (L->allowhook) luaD_throw(L, LUA_ERRMEM);
}

void mayfly_check(lua_State *L) { CHECK(L); }

/* The state of mlua's allocator, whose version Cargo.toml fixes. */
struct allocator {
  ptrdiff_t used, limit;
  _Bool ignores_limit;
};

/* Raises a memory error if the thread can handle one. Otherwise the allocation may exceed the
 * limit, so that the script's next one fails instead. The largest of these is the stack on which
 * mlua keeps its references, which has at most 8,000 in use. */
__attribute__((cold)) void *mayfly_at_memory_limit(lua_State *L, void *block, size_t old_size,
                                                   size_t size) {
  if (L->errorJmp) luaD_throw(L, LUA_ERRMEM);
  struct allocator *allocator;
  lua_getallocf(L, (void **)&allocator);
  allocator->ignores_limit = 1;
  block = G(L)->frealloc(G(L)->ud, block, old_size, size);
  allocator->ignores_limit = 0;
  return block;
}

struct mayfly_arena *mayfly_arena_of(lua_State *L) {
  return G(L)->frealloc == mayfly_arena_allocate ? G(L)->ud : NULL;
}

lua_State *mayfly_main_state(lua_State *L) { return G(L)->mainthread; }

static void check_stack(lua_State *L, void *slots) {
  *(int *)slots = lua_checkstack(L, *(int *)slots);
}

/* Like `lua_checkstack`, but raises a memory error in the thread `L`. A coroutine's stack can be of
 * any size, and so must not grow beyond the limit. */
int mayfly_check_stack_of(lua_State *L, lua_State *coroutine, int slots) {
  int status = luaD_rawrunprotected(coroutine, check_stack, &slots);
  if (status != 0) luaD_throw(L, status);
  return slots;
}

/* Called before a C function runs. An mlua callback is the only kind whose sole upvalue is a
 * userdata, and it takes several times as long to enter. */
void mayfly_count_call(lua_State *L) {
  const CClosure *called = &curr_func(L)->c;
  int is_callback = called->nupvalues == 1 && ttisuserdata(&called->upvalue[0]);
  SPEND(L, (is_callback ? 20 : 2) + (L->top - L->base));
}

/* printf and fmod take time in proportion to the exponent. */
int mayfly_digits_cost(double n) {
  int exponent = 0;
  if (isfinite(n)) frexp(n, &exponent);
  return abs(exponent);
}

/* printf and strtod take up to thousands of instructions, so plain integers bypass them. */
static size_t format_integer(char *out, int64_t n) {
  char digits[20], *end = digits + sizeof(digits), *first = end;
  uint64_t rest = n < 0 ? -(uint64_t)n : (uint64_t)n;
  do *--first = '0' + rest % 10;
  while (rest /= 10);
  if (n < 0) *--first = '-';
  memcpy(out, first, end - first);
  return end - first;
}

void mayfly_format_number(char *out, double n) {
  if (fabs(n) < 1e14 && n == (int64_t)n && (n != 0 || !signbit(n)))
    out[format_integer(out, (int64_t)n)] = '\0';
  else
    lua_number2str(out, n);
}

/* `%d` and `%s` without flags. Returns 0 to leave the argument to `string.format`. */
int mayfly_format_plain(luaL_Buffer *out, char conversion, int argument) {
  if (conversion == 'd') {
    char digits[LUAI_MAXNUMBER2STR];
    int64_t n = mayfly_to_signed(luaL_checknumber(out->L, argument));
    luaL_addlstring(out, digits, format_integer(digits, n));
    return 1;
  }
  if (conversion != 's') return 0;
  size_t len;
  const char *text = luaL_checklstring(out->L, argument, &len);
  /* Lua cuts only short strings at their first zero byte. */
  if (len < 100) luaL_addstring(out, text);
  return len < 100;
}

/* Accepts up to 15 digits, which a double holds exactly. */
int mayfly_parse_digits(const char *text, double *n) {
  int64_t value = 0;
  int len = 0;
  while (len < 15 && text[len] >= '0' && text[len] <= '9') value = value * 10 + (text[len++] - '0');
  *n = (double)value;
  return len > 0 && text[len] == '\0';
}

/* Tables, functions, threads and userdata are hashed by an id instead of their address. An object
 * gets its id when it first becomes a key, so the layout of a table, and with it `#t` and the order
 * of traversal, depends only on what the script has done. */
static uint32_t *id_of(GCObject *object) {
  switch (object->gch.tt) {
    case LUA_TTABLE: return &object->h.id;
    case LUA_TFUNCTION: return &object->cl.c.id;
    case LUA_TTHREAD: return &object->th.id;
    case LUA_TUSERDATA: return &object->u.uv.id;
    default: return NULL;
  }
}

void mayfly_clear_id(void *object) {
  uint32_t *id = id_of(object);
  if (id) *id = 0;
}

/* 0 for an object that has not been a key during the setup or the current script. */
static uint32_t hash_of_id(uint32_t id) {
  if (id <= mayfly.permanent_ids) return id;
  return id <= mayfly.stale_ids ? 0 : id - mayfly.stale_ids + mayfly.permanent_ids;
}

uint32_t mayfly_object_hash(const TValue *key) {
  return ttislightuserdata(key) ? 0 : hash_of_id(*id_of(gcvalue(key)));
}

static void assign(uint32_t *id) {
  if (hash_of_id(*id) != 0) return;
  /* An id is used only as a hash, so duplicates are harmless. */
  if (mayfly.last_id == UINT32_MAX) mayfly.last_id = mayfly.stale_ids;
  *id = ++mayfly.last_id;
}

void mayfly_assign_id(const TValue *key) {
  if (ttype(key) > LUA_TSTRING) assign(id_of(gcvalue(key)));
}

/* An instruction that misses the processor's caches takes as long as dozens of others. A simulated
 * direct-mapped cache finds such accesses in the same way on all nodes. */
enum { CACHE_BITS = 13, MISS_COST = 50 };
static __thread uint32_t cache[1 << CACHE_BITS];

void mayfly_model_cache(void) {
  if (mayfly.models_cache) return;
  memset(cache, 0, sizeof(cache));
  mayfly.models_cache = 1;
}

__attribute__((noinline)) void mayfly_touch(const void *object, uint32_t line) {
  uint32_t *id = id_of((GCObject *)object);
  assign(id);
  uint32_t tag = (*id * 0x85ebca6bu + line) * 0x9e3779b1u;
  uint32_t *entry = &cache[tag >> (32 - CACHE_BITS)];
  if (*entry != tag) COUNT(MISS_COST);
  *entry = tag;
}

/* Makes the ids of earlier scripts available again. Precondition: no script is running. */
void mayfly_recycle_ids(lua_State *L) {
  for (GCObject *object = G(L)->rootgc; object; object = object->gch.next) {
    uint32_t *id = id_of(object);
    if (id && *id > mayfly.permanent_ids) *id = 0;
  }
  mayfly.last_id = mayfly.permanent_ids;
}

/* The hash of a string as a table key. Lua's own hash skips bytes in strings of 32 bytes or more,
 * so keys with a common pattern would all collide. Shorter ones keep it, as it affects `#t`. */
uint32_t mayfly_key_hash(const char *text, size_t len) {
  if (len >= 32) return mayfly_stable_hash(text, len);
  uint32_t hash = (uint32_t)len;
  for (size_t end = len; end > 0; end--)
    hash ^= hash * 32 + hash / 4 + (unsigned char)text[end - 1];
  return hash;
}

/* Orders strings like strcoll in the C locale, and counts only the bytes that it reads. */
int mayfly_compare(const TString *left, const TString *right) {
  enum { BLOCK = 256 };
  size_t left_len = left->tsv.len, right_len = right->tsv.len;
  size_t common = left_len < right_len ? left_len : right_len;
  for (size_t at = 0; at < common; at += BLOCK) {
    size_t len = common - at < BLOCK ? common - at : BLOCK;
    int order = memcmp(getstr(left) + at, getstr(right) + at, len);
    COUNT(2 + len / 64);
    if (order != 0) return order;
  }
  return (left_len > right_len) - (left_len < right_len);
}

static int rank(const TValue *key) {
  return ttisnumber(key) ? 0 : ttisboolean(key) ? 1 : ttisstring(key) ? 2 : 3;
}

/* The order of `pairs`, extended to objects. */
static int is_before(const TValue *left, const TValue *right) {
  if (rank(left) != rank(right)) return rank(left) < rank(right);
  switch (ttype(left)) {
    case LUA_TNUMBER: return nvalue(left) < nvalue(right);
    case LUA_TBOOLEAN: return bvalue(left) < bvalue(right);
    case LUA_TSTRING: return mayfly_compare(rawtsvalue(left), rawtsvalue(right)) < 0;
    default: return mayfly_object_hash(left) < mayfly_object_hash(right);
  }
}

/* `next`. Small tables are traversed in the order of `pairs`, larger ones in the order of their
 * slots, which needs no search. The number of slots does not change during a valid traversal. */
static int mayfly_next(lua_State *L) {
  enum { SORTED_SLOTS_MAX = 64 };
  luaL_checktype(L, 1, LUA_TTABLE);
  const Table *table = hvalue(L->base);
  int slots = table->sizearray + sizenode(table);
  lua_settop(L, 2);
  if (slots > SORTED_SLOTS_MAX) {
    if (lua_next(L, 1)) return 2;
    lua_pushnil(L);
    return 1;
  }
  lua_settop(L, 4);
  TValue *previous = L->base + 1, *best = L->base + 2, *best_value = L->base + 3;
  COUNT(slots);
  for (int slot = 0; slot < slots; slot++) {
    TValue index;
    const TValue *key = &index, *value;
    if (slot < table->sizearray) {
      setnvalue(&index, slot + 1);
      value = &table->array[slot];
    } else {
      key = key2tval(gnode(table, slot - table->sizearray));
      value = gval(gnode(table, slot - table->sizearray));
    }
    if (ttisnil(value) || (!ttisnil(previous) && !is_before(previous, key))) continue;
    if (ttisnil(best) || is_before(key, best)) {
      setobj(L, best, key);
      setobj(L, best_value, value);
    }
  }
  return ttisnil(best) ? 1 : 2;
}
