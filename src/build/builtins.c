/* The most used functions of the script environment. They replace those of prelude.lua,
 * and their weights are part of a level.
 *
 * All have the same upvalues, which builtins.lua passes to `mayfly_builtins`. */

enum { SEALED = 1, NEXT_IN_VIEW, OBJECT_TO_STRING, HOST_PCALL, CAUGHT, UPVALUES = CAUGHT };

static TValue *upvalue(lua_State *L, int number) { return &curr_func(L)->c.upvalue[number - 1]; }

/* Calls a function of the prelude with all values on the stack, and returns its results. */
static int delegate(lua_State *L, int function) {
  lua_pushvalue(L, lua_upvalueindex(function));
  lua_insert(L, 1);
  lua_call(L, lua_gettop(L) - 1, LUA_MULTRET);
  return lua_gettop(L);
}

static void bad_argument(lua_State *L, int at, const char *name, const char *expected) {
  const char *found = lua_isnone(L, at) ? "nil" : luaL_typename(L, at);
  luaL_error(L, "bad argument #%d to '%s' (%s expected, got %s)", at, name, expected, found);
}

static void check_any(lua_State *L, const char *name) {
  if (lua_gettop(L) == 0) luaL_error(L, "bad argument #1 to '%s' (value expected)", name);
}

/* The first argument or, if that is a read-only view, the table behind it. */
static Table *table_argument(lua_State *L, const char *name) {
  if (!lua_istable(L, 1)) bad_argument(L, 1, name, "table");
  if (!hvalue(L->base)->metatable) return hvalue(L->base);
  const TValue *shown = luaH_get(hvalue(upvalue(L, SEALED)), L->base);
  return hvalue(ttistable(shown) ? shown : L->base);
}

/* A merge sort, since the work of `qsort` depends on the C library. `spare` has room for half of
 * the keys, and `cost` is charged for each comparison. */
static void sort_keys(lua_State *L, TValue *keys, int count, TValue *spare, int cost) {
  int half = count / 2;
  if (half > 1) sort_keys(L, keys, half, spare, cost);
  if (count - half > 1) sort_keys(L, keys + half, count - half, spare, cost);
  SPEND(L, cost);
  if (!is_before(&keys[half], &keys[half - 1])) return;
  memcpy(spare, keys, half * sizeof(TValue));
  for (int left = 0, right = half, out = 0; left < half; out++) {
    SPEND(L, cost);
    int takes_right = right < count && is_before(&keys[right], &spare[left]);
    keys[out] = takes_right ? keys[right++] : spare[left++];
  }
}

/* Many keys do not fit in the processor's caches. */
enum { MANY_KEYS = 8192 };
static int comparison_cost(int count) { return count > MANY_KEYS ? 12 : 2; }

/* Pushes a list of the table's keys. Returns true if it has left the sorting to a lazy caller. */
static int push_keys(lua_State *L, const Table *table, int is_lazy) {
  int listed = 0, hashed = 0;
  SPEND(L, 20 + table->sizearray + 2 * sizenode(table));
  for (int at = 0; at < table->sizearray; at++) listed += !ttisnil(&table->array[at]);
  for (int at = 0; at < sizenode(table); at++) hashed += !ttisnil(gval(gnode(table, at)));
  int count = listed + hashed, spare = hashed > 0 && !is_lazy ? count / 2 : 0;
  lua_createtable(L, count + spare, 0);
  TValue *keys = hvalue(L->top - 1)->array, *end = keys;
  for (int at = 0; at < table->sizearray; at++)
    if (!ttisnil(&table->array[at])) setnvalue(end++, at + 1);
  for (int at = 0; at < sizenode(table); at++)
    if (!ttisnil(gval(gnode(table, at)))) setobj(L, end++, key2tval(gnode(table, at)));
  if (spare > 0) sort_keys(L, keys, count, end, comparison_cost(count));
  for (int at = 0; at < spare; at++) setnilvalue(&end[at]);
  /* The hook collects garbage, so run it before dozens of large lists pile up. */
  if (count > MANY_KEYS) L->hookcount = 1;
  return is_lazy && hashed > 0;
}

/* Moves the first few keys into place in one pass, for a loop that ends early. Returns how many. */
static int sort_head(lua_State *L, TValue *keys, int count) {
  int head = count < 512 ? 1 + count / 32 : 16, cost = comparison_cost(count);
  for (int next = 1; next < count; next++) {
    TValue key = keys[next];
    int gap = next;
    for (int at = (next < head ? next : head) - 1; at >= 0; gap = at--) {
      SPEND(L, cost);
      if (!is_before(&key, &keys[at])) break;
      keys[gap] = keys[at];
    }
    keys[gap] = key;
  }
  return head;
}

/* Sorts the keys after the head. A large spare array stays on Lua's stack. */
static void sort_tail(lua_State *L, TValue *keys, int count) {
  enum { SMALL = 128 };
  TValue small[SMALL], *spare = small;
  if (count / 2 > SMALL) {
    lua_createtable(L, count / 2, 0);
    spare = hvalue(L->top - 1)->array;
  }
  if (count > 1) sort_keys(L, keys, count, spare, comparison_cost(count));
}

static int native_keys_of(lua_State *L) {
  luaL_checktype(L, 1, LUA_TTABLE);
  push_keys(L, hvalue(L->base), 0);
  return 1;
}

/* The iterator of `pairs`. Its upvalues are the table, its keys, and the position among them. A
 * fourth, if any, is the position at which the sorted keys end. */
static int next_pair(lua_State *L) {
  const Table *keys = hvalue(upvalue(L, 2));
  int sorted = curr_func(L)->c.nupvalues > 3 ? (int)nvalue(upvalue(L, 4)) : keys->sizearray;
  for (int at = (int)nvalue(upvalue(L, 3)); at < keys->sizearray; at++) {
    if (at == sorted) sort_tail(L, keys->array + at, keys->sizearray - at);
    const TValue *key = &keys->array[at];
    if (ttisnil(key)) break;
    SPEND(L, 2);
    setnvalue(upvalue(L, 3), at + 1);
    const TValue *value = luaH_get(hvalue(upvalue(L, 1)), key);
    if (ttisnil(value)) continue;
    luaA_pushobject(L, key);
    luaA_pushobject(L, value);
    return 2;
  }
  lua_pushnil(L);
  return 1;
}

static int native_pairs(lua_State *L) {
  Table *table = table_argument(L, "pairs");
  sethvalue(L, L->top++, table);
  int is_unsorted = push_keys(L, table, 1);
  const Table *keys = hvalue(L->top - 1);
  lua_pushnumber(L, 0);
  if (is_unsorted) lua_pushnumber(L, sort_head(L, keys->array, keys->sizearray));
  lua_pushcclosure(L, next_pair, 3 + is_unsorted);
  lua_pushvalue(L, 1);
  lua_pushnil(L);
  return 3;
}

static int native_next(lua_State *L) {
  const Table *table = table_argument(L, "next");
  return table == hvalue(L->base) ? mayfly_next(L) : delegate(L, NEXT_IN_VIEW);
}

static int native_rawget(lua_State *L) {
  Table *table = table_argument(L, "rawget");
  lua_settop(L, 2);
  luaA_pushobject(L, luaH_get(table, L->base + 1));
  return 1;
}

static int native_tostring(lua_State *L) {
  check_any(L, "tostring");
  lua_settop(L, 1);
  if (tostring(L, L->base)) return 1;
  return ttype(L->base) <= LUA_TBOOLEAN ? luaB_tostring(L) : delegate(L, OBJECT_TO_STRING);
}

static int native_pcall(lua_State *L) {
  check_any(L, "pcall");
  /* mlua's `pcall`, which lets panics through. It leaves only its results on the stack. */
  int results = clvalue(upvalue(L, HOST_PCALL))->c.f(L);
  return lua_toboolean(L, 1) ? results : delegate(L, CAUGHT);
}

static int native_insert(lua_State *L) {
  const Table *table = table_argument(L, "insert");
  if (table != hvalue(L->base)) {
    lua_pushliteral(L, "Attempt to modify a readonly table");
    return lua_error(L);
  }
  if (lua_gettop(L) == 3 && !lua_isnumber(L, 2)) bad_argument(L, 2, "insert", "number");
  return tinsert(L);
}

static int native_remove(lua_State *L) {
  table_argument(L, "remove");
  if (!lua_isnoneornil(L, 2) && !lua_isnumber(L, 2)) bad_argument(L, 2, "remove", "number");
  return tremove(L);
}

/* Lua's matcher is metered, but its search for plain text is not. */
static int native_find(lua_State *L) {
  size_t length, wanted;
  const char *text = luaL_checklstring(L, 1, &length), *pattern = luaL_checklstring(L, 2, &wanted);
  SPEND(L, wanted / 8);
  if (!lua_toboolean(L, 4) && strpbrk(pattern, SPECIALS)) return str_find(L);
  ptrdiff_t first = posrelat(luaL_optinteger(L, 3, 1), length) - 1;
  size_t at = first < 0 ? 0 : (size_t)first > length ? length : (size_t)first;
  for (; length - at >= wanted; at++) {
    size_t starts = length - at - wanted + 1;
    const char *found = wanted > 0 ? memchr(text + at, *pattern, starts) : text + at;
    SPEND(L, 2 + ((found ? (size_t)(found - text) - at : starts) + wanted) / 64);
    if (!found) break;
    at = found - text;
    if (memcmp(found, pattern, wanted) != 0) continue;
    lua_pushinteger(L, at + 1);
    lua_pushinteger(L, at + wanted);
    return 2;
  }
  lua_pushnil(L);
  return 1;
}

/* Takes the upvalues, and returns a table of the functions. */
int mayfly_builtins(lua_State *L) {
  static const luaL_Reg functions[] = {
      {"freeze", native_freeze}, {"insert", native_insert}, {"keys_of", native_keys_of},
      {"next", native_next},     {"pairs", native_pairs},   {"pcall", native_pcall},
      {"rawget", native_rawget}, {"remove", native_remove}, {"tostring", native_tostring},
      {"find", native_find},     {NULL, NULL}};
  luaL_checktype(L, SEALED, LUA_TTABLE);
  luaL_argcheck(L, lua_iscfunction(L, HOST_PCALL), HOST_PCALL, "C function expected");
  lua_settop(L, UPVALUES);
  lua_newtable(L);
  lua_insert(L, 1);
  luaI_openlib(L, NULL, functions, UPVALUES);
  return 1;
}
