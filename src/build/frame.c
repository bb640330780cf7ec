/* Access to Lua's values for src/sys/lua/frame.rs.
 *
 * Unlike Lua's API, nothing here runs the garbage collector, so a value needs no stack slot to stay
 * alive. Only `mayfly_out_of_memory` raises an error: the functions that allocate report a failure
 * by their result, so that no longjmp skips a Rust destructor. */

struct pair {
  TValue key, value;
};

struct span {
  const void *start;
  size_t len;
};

/* The first upvalue of the running C function, and the number of its arguments. */
struct span mayfly_frame(lua_State *L) {
  return (struct span){pvalue(&curr_func(L)->c.upvalue[0]), L->top - L->base};
}

const TValue *mayfly_argument(lua_State *L, size_t index) { return L->base + index; }

Table *mayfly_registry(lua_State *L) { return hvalue(registry(L)); }

void mayfly_out_of_memory(lua_State *L) { luaD_throw(L, LUA_ERRMEM); }

static void grow_stack(lua_State *L, void *unused) {
  luaD_checkstack(L, LUA_MINSTACK);
  L->ci->top = L->top + LUA_MINSTACK;
}

int mayfly_push(lua_State *L, const TValue *value) {
  if (L->top >= L->ci->top && luaD_rawrunprotected(L, grow_stack, NULL) != 0) return 0;
  setobj2s(L, L->top++, value);
  return 1;
}

struct span mayfly_string_bytes(const TString *string) {
  return (struct span){getstr(string), string->tsv.len};
}

int mayfly_string_to_number(const TString *string, double *number) {
  if (!luaO_str2d(getstr(string), number)) return 0;
  *number = mayfly_canonical(*number);
  return 1;
}

static void intern(lua_State *L, void *data) {
  struct span *text = data;
  text->start = luaS_newlstr(L, text->start, text->len);
}

const TString *mayfly_create_string(lua_State *L, const char *start, size_t len) {
  enum { LONG_STRING_BYTES = 1 << 16 };
  struct span text = {start, len};
  /* The hook collects garbage, so run it before dozens of long results pile up. */
  if (len >= LONG_STRING_BYTES) L->hookcount = 1;
  return len < UINT32_MAX && luaD_rawrunprotected(L, intern, &text) == 0 ? text.start : NULL;
}

double mayfly_canonical_nan(double nan) { return mayfly_canonical(nan); }

const TValue *mayfly_table_get(Table *table, const TValue *key) { return luaH_get(table, key); }

size_t mayfly_table_len(Table *table) { return luaH_getn(table); }

Table *mayfly_table_metatable(const Table *table) { return table->metatable; }

/* Finds the first pair at or after `slot`. Returns the slot after it, or 0 if there is none. */
int mayfly_table_next(const Table *table, int slot, struct pair *pair) {
  for (; slot < table->sizearray; COUNT(slot++ & 1)) {
    if (ttisnil(&table->array[slot])) continue;
    setnvalue(&pair->key, slot + 1);
    pair->value = table->array[slot];
    return slot + 1;
  }
  for (; slot - table->sizearray < sizenode(table); COUNT(slot++ & 1)) {
    const Node *node = gnode(table, slot - table->sizearray);
    if (ttisnil(gval(node))) continue;
    *pair = (struct pair){*key2tval(node), *gval(node)};
    return slot + 1;
  }
  return 0;
}

struct filling {
  Table *table, *metatable;
  const struct pair *pairs;
  int count;
};

/* The sizes of a table's parts decide `#t` once it has holes. So a table gets its size in advance
 * only if that is the size to which it would grow. */
static Table *create_table(lua_State *L, const struct pair *pairs, int count) {
  int elements = 0, fields = 0;
  for (int at = 0; at < count && !ttisnil(&pairs[at].value); at++) {
    if (ttisstring(&pairs[at].key)) fields++;
    else if (ttisnumber(&pairs[at].key) && nvalue(&pairs[at].key) == at + 1) elements++;
  }
  int array_size = count > 0 && elements == count ? twoto(ceillog2(count)) : 0;
  return luaH_new(L, array_size, fields == count ? count : 0);
}

static void fill(lua_State *L, void *data) {
  struct filling *filling = data;
  const struct pair *pair = filling->pairs, *end = pair + filling->count;
  Table *table = filling->table;
  if (!table) {
    table = filling->table = create_table(L, pair, filling->count);
    table->metatable = filling->metatable;
    for (int at = 0; at < table->sizearray && pair < end; at++) table->array[at] = pair++->value;
  }
  /* No write barrier is needed, since the collector has not run since the table was created. */
  for (; pair < end; pair++) {
    setobj2t(L, luaH_set(L, table, &pair->key), &pair->value);
    /* All keys may collide. */
    CHECK(L);
  }
}

/* Adds pairs to a table that this function has returned, or to a new one if `table` is null. */
Table *mayfly_table_fill(lua_State *L, Table *table, Table *metatable, const struct pair *pairs,
                         int count) {
  struct filling filling = {table, metatable, pairs, count};
  /* An error such as "table overflow" pushes a message, and would call the script's handler. */
  ptrdiff_t handler = L->errfunc, top = savestack(L, L->top);
  L->errfunc = 0;
  int status = luaD_rawrunprotected(L, fill, &filling);
  L->errfunc = handler;
  L->top = restorestack(L, top);
  return status == 0 ? filling.table : NULL;
}
