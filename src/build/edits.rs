//! Our patches to the Lua 5.1.5 source. `mayfly.h` declares the functions and macros that they use.
//!
//! Each edit consists of a file name, a string that occurs exactly once in that file, and a
//! replacement, in which `@` expands to the original string. With metering off (below level 4), no
//! edit changes any result that was already deterministic, the instruction count, or the number of
//! bytes allocated.

pub type Edit = (&'static str, &'static str, &'static str);

pub const EDITS: [&[Edit]; 6] =
    [BOUNDS, ADDRESSES, PLATFORM, STRING_TABLE, CORE_WORK, LIBRARY_WORK];

#[rustfmt::skip]
const BOUNDS: &[Edit] = &[
    // The pattern matcher recurses without a limit.
    ("lstrlib.c", "  int level;  /* total", "  int depth;\n@"),
    ("lstrlib.c", "static const char *match (MatchState *ms, const char *s, const char *p) {",
     "static const char *match_here (MatchState *ms, const char *s, const char *p);\n@\n\
        if (++ms->depth > 5000) luaL_error(ms->L, \"pattern too complex\");\n\
        s = match_here(ms, s, p);\n\
        ms->depth--;\n\
        return s;\n\
      }\n\
      static const char *match_here (MatchState *ms, const char *s, const char *p) {"),
    ("lstrlib.c", "if ((res=match(&ms, s1, p))", "ms.depth = 0; @"),
    ("lstrlib.c", "if ((e = match(&ms, src, p))", "ms.depth = 0; @"),
    ("lstrlib.c", "e = match(&ms, src, p);", "ms.depth = 0; @"),
    // An error handler triggered by the count hook runs with hooks disabled, and therefore with no
    // limit.
    ("ldebug.c", "void luaG_errormsg (lua_State *L) {", "@ if (EXHAUSTED) luaD_throw(L, LUA_ERRMEM);"),
    // The garbage collector would scan a long `__mode` string once per weak table, after the script
    // has ended.
    ("lgc.c", "weakkey = (strchr(svalue(mode), 'k')", "weakkey = (tsvalue(mode)->len < 8 && strchr(svalue(mode), 'k')"),
    ("lgc.c", "weakvalue = (strchr(svalue(mode), 'v')", "weakvalue = (tsvalue(mode)->len < 8 && strchr(svalue(mode), 'v')"),
];

#[rustfmt::skip]
const ADDRESSES: &[Edit] = &[
    ("lobject.c", "sprintf(buff, \"%p\", va_arg(argp, void *));", "strcpy(buff, va_arg(argp, void *) ? \"0x00000000\" : \"(nil)\");"),
    ("lobject.h", "lu_byte lsizenode;", "@ uint32_t id;"),
    ("lobject.h", "lu_byte nupvalues;", "@ uint32_t id;"),
    ("lobject.h", "    struct Table *metatable;\n    struct Table *env;", "uint32_t id;\n@"),
    ("lstate.h", "lu_byte status;", "@ uint32_t id;"),
    ("lgc.c", "o->gch.tt = tt;", "@ mayfly_clear_id(o);"),
    ("lstring.c", "u->uv.len = s;", "@ u->uv.id = 0;"),
    ("lstate.c", "L->tt = LUA_TTHREAD;", "@ L->id = 0;"),
    ("ltable.c", "hashpointer(t, pvalue(key))", "hashmod(t, mayfly_object_hash(key))"),
    ("ltable.c", "hashpointer(t, gcvalue(key))", "hashmod(t, mayfly_object_hash(key))"),
    ("ltable.c", "Node *mp = mainposition(t, key);", "int steps = 0; mayfly_assign_id(key); @"),
    // Compiling must not consume an object id, because nodes that have the script cached skip this
    // step.
    ("lcode.c", "sethvalue(fs->L, &k, fs->h);", "setpvalue(&k, NULL);"),
];

#[rustfmt::skip]
const PLATFORM: &[Edit] = &[
    ("luaconf.h", "(pow(a,b))", "(mayfly_pow(a,b))"),
    ("lmathlib.c", "pow(luaL_checknumber(L, 1)", "mayfly_@"),
    ("luaconf.h", "((i)=(int)(d))", "((i)=mayfly_to_int(d))"),
    ("luaconf.h", "((i)=(lua_Integer)(d))", "((i)=mayfly_to_signed(d))"),
    ("lstrlib.c", "(int)luaL_checknumber(L, arg)", "mayfly_to_int(luaL_checknumber(L, arg))"),
    ("lstrlib.c", "(LUA_INTFRM_T)luaL_checknumber(L, arg)", "mayfly_to_signed(luaL_checknumber(L, arg))"),
    ("lstrlib.c", "(unsigned LUA_INTFRM_T)luaL_checknumber(L, arg)", "mayfly_to_unsigned(luaL_checknumber(L, arg))"),
    ("lapi.c", "    return nvalue(o);", "return mayfly_canonical(nvalue(o));"),
    ("lvm.c", "lua_number2str(s, n);", "n = mayfly_canonical(n); @"),
    // This buffer's size affects how much a script allocates, and `BUFSIZ` differs between C
    // libraries.
    ("luaconf.h", "LUAL_BUFFERSIZE\t\tBUFSIZ", "LUAL_BUFFERSIZE 8192"),
];

/// The string interning table outlives a script, so its collisions cannot be charged to any one
/// script. It uses a secret hash instead, which scripts cannot observe. The hash is stored in half
/// of the length field.
#[rustfmt::skip]
const STRING_TABLE: &[Edit] = &[
    ("lobject.h", "    size_t len;\n  } tsv;", "uint32_t len; uint32_t secret_hash; } tsv;"),
    ("lstring.c", "l+1 > (MAX_SIZET - sizeof(TString))/sizeof(char)", "l >= UINT32_MAX"),
    ("lstring.c", "for (l1=l; l1>=step; l1-=step)", "h = mayfly_secret_hash(str, l); COUNT(4 + l/16); if (0)"),
    ("lstring.c", "ts->tsv.hash = h;", "ts->tsv.secret_hash = h; ts->tsv.hash = mayfly_key_hash(str, l);"),
    ("lstring.c", "gco2ts(p)->hash", "gco2ts(p)->secret_hash"),
    ("lstring.c", "if (ts->tsv.len == l &&", "@ ts->tsv.secret_hash == h &&"),
];

/// Meters VM and compiler operations that take longer than one instruction.
#[rustfmt::skip]
const CORE_WORK: &[Edit] = &[
    ("lvm.c", "{x;}; base = L->base;", "@ CHECK(L);"),
    ("lvm.c", "cast_num(luaH_getn(hvalue(rb))));", "@ CHECK(L);"),
    ("lvm.c", "setnvalue(ra, luai_numsub(nvalue(ra), nvalue(pstep)));", "@ CHECK(L);"),
    ("lvm.c", "setsvalue2s(L, obj, luaS_new(L, s));", "COUNT(50 + mayfly_digits_cost(n)/2); @"),
    ("lvm.c", "t = tm;  /* else", "COUNT(loop ? 3 : 0); @"),
    ("lvm.c", "t = &temp;", "COUNT(3); @"),
    ("lvm.c", "return l_strcmp(rawtsvalue(l), rawtsvalue(r)) < 0;", "return mayfly_compare(rawtsvalue(l), rawtsvalue(r)) < 0;"),
    ("lvm.c", "return l_strcmp(rawtsvalue(l), rawtsvalue(r)) <= 0;", "return mayfly_compare(rawtsvalue(l), rawtsvalue(r)) <= 0;"),
    ("lvm.c", "total -= n-1;", "COUNT(n); @"),
    ("lvm.c", "case OP_LOADNIL: {", "@ COUNT((GETARG_B(i) - GETARG_A(i))/4);"),
    ("lvm.c", "case OP_POW: {", "@ COUNT(10);"),
    ("lvm.c", "for (; n > 0; n--) {", "COUNT(n); @"),
    ("lvm.c", "for (j = 0; j < b; j++) {", "COUNT(b/2); @"),
    ("lvm.c", "nup = p->nups;", "@ COUNT(nup);"),
    ("lfunc.c", "pp = &p->next;", "COUNT(1); @"),
    ("lfunc.c", "if (pc < f->locvars[i].endpc) {", "COUNT(1); @"),
    ("ldo.c", "Proto *p = cl->p;", "@ COUNT(1 + p->maxstacksize/8); TOUCH(cl, 0);"),
    ("ldo.c", "n = (*curr_func(L)->c.f)(L);", "mayfly_count_call(L); @"),
    ("ldo.c", "for (i = wanted; i != 0", "COUNT((L->top - firstResult + (wanted > 0 ? wanted : 0))/4); @"),
    ("ldo.c", "lj.status = 0;", "COUNT(5); @"),
    ("ldo.c", "L->errorJmp->status = errcode;", "COUNT(20); @"),
    ("ldo.c", "CallInfo *oldci = L->base_ci;", "@ COUNT(newsize);"),
    ("ldebug.c", "    level--;", "COUNT(1); @"),
    ("ldebug.c", "last = pt->sizecode-1;", "COUNT(2*lastpc); @"),
    ("lobject.c", "*result = lua_str2number(s, &endptr);", "COUNT(15 + strlen(s)); @"),
    ("lobject.c", "if (*source == '=') {", "COUNT(10 + strlen(source)/4); @"),
    ("ltable.c", "i = arrayindex(key);\n  if (0 < i", "int steps = 0; COUNT(t->lsizenode > 14 ? 30 : 3); @"),
    ("ltable.c", "else n = gnext(n);\n    } while (n);\n    luaG", "else n = NEXT_NODE(n, steps); } while (n); luaG"),
    ("ltable.c", "/* try first array part */", "COUNT(i & 1);"),
    ("ltable.c", "/* then hash part */", "COUNT(i & 1);"),
    ("ltable.c", "othern = gnext(othern);", "othern = NEXT_NODE(othern, steps);"),
    ("ltable.c", "Node *n = hashnum(t, nk);", "@ int steps = 0; TOUCH(t, (n - t->node)/4);"),
    ("ltable.c", "return &t->array[key-1];", "return TOUCH(t, key/16), &t->array[key-1];"),
    ("ltable.c", "else n = gnext(n);\n    } while (n);\n    return", "else n = NEXT_NODE(n, steps); } while (n); return"),
    ("ltable.c", "Node *n = hashstr(t, key);", "@ int steps = 0; TOUCH(t, (n - t->node)/4);"),
    ("ltable.c", "else n = gnext(n);\n  } while (n);", "else n = NEXT_NODE(n, steps); } while (n);"),
    ("ltable.c", "    default: {\n      Node *n = mainposition(t, key);", "@ int steps = 0; TOUCH(t, (n - t->node)/4);"),
    ("ltable.c", "else n = gnext(n);", "else n = NEXT_NODE(n, steps);"),
    ("ltable.c", "nasize = numusearray(t, nums);", "COUNT(15 + t->sizearray/2 + 8*sizenode(t)); @"),
    // Keys may start to collide only at the new size. A script that has exhausted its budget is
    // interrupted before it can call anything, so its table can safely lose keys. Tables that
    // outlive a script are below this size.
    ("ltable.c", "Node *old = nold+i;", "@ if (EXHAUSTED && oldhsize > 8) break;"),
    ("ltable.c", "/* re-insert elements from vanishing slice */", "COUNT(oldasize - nasize);"),
    ("ltable.c", "for (i=nasize; i<oldasize; i++) {", "@ if (EXHAUSTED && oldasize > 256) break;"),
    ("ltable.c", "    j *= 2;", "COUNT(4); @"),
    ("ltable.c", "luaH_getnum(t, i))) i++;", "luaH_getnum(t, i))) COUNT(2), i++;"),
    ("ltable.c", "if (ttisnil(&t->array[m - 1]))", "COUNT(1); @"),
    ("lzio.c", "z->n = size - 1;", "COUNT(size); @"),
    ("llex.c", "ls->lastline = ls->linenumber;", "SPEND(ls->L, 10); @"),
    ("lparser.c", "for (i=fs->nactvar-1; i >= 0; i--) {", "COUNT(1 + fs->nactvar/4); @"),
    ("lcode.c", "int offset = GETARG_sBx(fs->f->code[pc]);", "@ SPEND(fs->L, 1);"),
];

/// Meters loops in the standard libraries, which no hook interrupts.
#[rustfmt::skip]
const LIBRARY_WORK: &[Edit] = &[
    ("lauxlib.c", "size_t l = bufflen(B);", "@ SPEND(B->L, l/2);"),
    ("lauxlib.c", "const char *s = lua_tolstring(L, -1, &vl);", "@ SPEND(L, 3);"),
    ("lbaselib.c", "n = strtoul(s1, &s2, base);", "COUNT(5 + lua_objlen(L, 1)); @"),
    ("lbaselib.c", "while (i++ < e)", "COUNT(n); @"),
    ("lmathlib.c", "static int math_fmod (lua_State *L) {",
     "@ COUNT(2*(mayfly_digits_cost(lua_tonumber(L, 1)) + mayfly_digits_cost(lua_tonumber(L, 2))));"),
    ("ltablib.c", "#include \"lualib.h\"",
     "@\n#define lua_rawgeti(L, t, i) (SPEND(L, 3), lua_rawgeti(L, t, i))\n\
      #define lua_next(L, t) (SPEND(L, 2), lua_next(L, t))"),
    ("lstrlib.c", "/* using goto's to optimize tail recursion */", "SPEND(ms->L, 2);"),
    ("lstrlib.c", "if (*(p++) == L_ESC &&", "COUNT(1); @"),
    ("lstrlib.c", "luaL_checkstack(L, n, \"string slice too long\");", "@ COUNT(n);"),
    ("lstrlib.c", "int sig = 1;", "@ COUNT((ec - p)/2);"),
    ("lstrlib.c", "if (*s == e) {", "COUNT(1); @"),
    ("lstrlib.c", "while ((s+i)<ms->src_end &&", "while (SPEND(ms->L, 1), (s+i)<ms->src_end &&"),
    ("lstrlib.c", "if ((size_t)(ms->src_end-s) >= len &&", "@ (COUNT(len/64), 1) &&"),
    ("lstrlib.c", "const char *news = lua_tolstring(ms->L, 3, &l);", "@ SPEND(ms->L, l);"),
    ("lstrlib.c", "strfrmt = scanformat(L, strfrmt, form);", "SPEND(L, 30); @"),
    ("lstrlib.c", "sprintf(buff, form, (double)luaL_checknumber(L, arg));",
     "@ COUNT(8*strlen(buff) + 2*mayfly_digits_cost(lua_tonumber(L, arg)));"),
];
