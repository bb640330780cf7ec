/* What makes a Lua state cheap to reuse: a generational collector that runs between scripts, and
 * copy-on-write for the objects of function libraries. */

/* ==== Minor collections
 *
 * The state stays in the mark phase of Lua's incremental collector. Survivors remain black, so
 * Lua's own write barriers record every reference from an old object to a new one, and whatever is
 * white after `atomic` is garbage. A full collection can start from this phase at any time. */

/* The hashes of new strings, which tell which buckets of the string table to sweep. All states of a
 * thread share them: a wrong or missing hash only leaves garbage for a full collection. */
enum { NEW_STRINGS_MAX = 4096 };
static __thread uint32_t new_strings[NEW_STRINGS_MAX];
static __thread size_t new_string_count;

void mayfly_note_string(uint32_t secret_hash) {
  new_strings[new_string_count++ % NEW_STRINGS_MAX] = secret_hash;
}

/* Unlike `sweeplist`, this keeps the marks of survivors. */
static inline void free_unmarked(lua_State *L, GCObject **link, const GCObject *end) {
  for (GCObject *object; (object = *link) != end;) {
    if (iswhite(object) && !testbit(object->gch.marked, FIXEDBIT)) {
      *link = object->gch.next;
      freeobj(L, object);
    } else {
      link = &object->gch.next;
    }
  }
}

static void free_new_strings(lua_State *L) {
  const stringtable *strings = &G(L)->strt;
  if (new_string_count > NEW_STRINGS_MAX && new_string_count > (size_t)strings->size / 8) {
    for (int at = 0; at < strings->size; at++) free_unmarked(L, &strings->hash[at], NULL);
  } else {
    for (size_t at = 0; at < new_string_count && at < NEW_STRINGS_MAX; at++)
      free_unmarked(L, &strings->hash[lmod(new_strings[at], strings->size)], NULL);
  }
  new_string_count = 0;
}

/* Frees the garbage among the objects created since the last collection. Preconditions: the
 * incremental collector is stopped, no script is running, and there is no memory limit. */
void mayfly_collect_young(lua_State *L) {
  global_State *g = G(L);
  /* Lua links new objects at the head of its list. `sweepgc` is unused while marking, so it holds
   * the newest survivor. */
  GCObject *old = (GCObject *)g->sweepgc;
  if (g->gcstate != GCSpropagate) {
    markroot(L);
    old = obj2gco(g->mainthread);
  }
  propagateall(g);
  atomic(L);
  g->gcstate = GCSpropagate;
  free_unmarked(L, &g->rootgc, old);
  free_unmarked(L, &g->mainthread->next, NULL); /* Userdata. */
  free_new_strings(L);
  /* `atomic` has swapped the two whites, but strings that were not swept must stay usable. */
  g->currentwhite = cast_byte(otherwhite(g));
  g->sweepgc = (GCObject **)g->rootgc;
  luaC_callGCTM(L);
}

/* ==== Frozen objects
 *
 * The first write to a frozen table or upvalue saves it in an undo log, and the end of the script
 * restores it exactly, including the layout of a table. No collection may run in between. */

struct mayfly_undo {
  struct mayfly_undo *next;
  GCObject *object;
  union {
    Table table;
    TValue value;
  };
};

/* Calls its argument, and freezes the objects that the call creates. Returns false if they cannot
 * be reused: object ids last for one script, and C code changes its own state without a barrier. */
static int native_freeze(lua_State *L) {
  const GCObject *old = G(L)->rootgc;
  uint32_t last_id = mayfly.last_id;
  lua_settop(L, 1);
  lua_call(L, 0, 0);
  int is_reusable = mayfly.last_id == last_id;
  for (GCObject *object = G(L)->rootgc; object != old; object = object->gch.next) {
    int type = object->gch.tt;
    if (type == LUA_TTABLE || type == LUA_TUPVAL)
      l_setbit(object->gch.marked, FROZENBIT);
    else if (type != LUA_TFUNCTION || (object->cl.c.isC && object->cl.c.nupvalues > 0))
      is_reusable = 0;
  }
  lua_pushboolean(L, is_reusable);
  return 1;
}

/* Gives the table copies of its slots. It stays valid if an allocation fails. */
static void copy_slots(lua_State *L, Table *table) {
  if (table->sizearray > 0) {
    TValue *array = luaM_newvector(L, table->sizearray, TValue);
    table->array = memcpy(array, table->array, table->sizearray * sizeof(TValue));
  }
  if (table->node == dummynode) return;
  Node *nodes = luaM_newvector(L, sizenode(table), Node);
  for (int at = 0; at < sizenode(table); at++) {
    nodes[at] = table->node[at];
    if (gnext(&nodes[at])) gnext(&nodes[at]) = nodes + (gnext(&nodes[at]) - table->node);
  }
  table->lastfree = nodes + (table->lastfree - table->node);
  table->node = nodes;
}

/* The undo log counts toward the script's memory limit. */
__attribute__((cold)) void mayfly_thaw(lua_State *L, void *frozen) {
  GCObject *object = frozen;
  struct mayfly_undo *undo = luaM_new(L, struct mayfly_undo);
  undo->next = mayfly.undo;
  undo->object = object;
  mayfly.undo = undo;
  if (object->gch.tt == LUA_TTABLE) {
    undo->table = object->h;
    copy_slots(L, &object->h);
  } else {
    undo->value = *object->uv.v;
  }
  resetbit(object->gch.marked, FROZENBIT);
}

static void restore_table(lua_State *L, Table *table, Table *saved) {
  if (table->array != saved->array) luaM_freearray(L, table->array, table->sizearray, TValue);
  if (table->node != saved->node && table->node != dummynode)
    luaM_freearray(L, table->node, sizenode(table), Node);
  /* A write barrier may have put the table on one of the collector's lists. */
  saved->marked = table->marked;
  saved->gclist = table->gclist;
  *table = *saved;
}

void mayfly_restore_frozen(lua_State *L) {
  for (struct mayfly_undo *undo; (undo = mayfly.undo);) {
    GCObject *object = undo->object;
    if (object->gch.tt == LUA_TTABLE)
      restore_table(L, &object->h, &undo->table);
    else
      *object->uv.v = undo->value;
    l_setbit(object->gch.marked, FROZENBIT);
    mayfly.undo = undo->next;
    luaM_free(L, undo);
  }
}
