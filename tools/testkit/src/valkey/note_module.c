/* A Valkey test module with one data type: a note, which holds a string.
 *
 *   NOTE.SET key text, NOTE.GET key      the note.max-length setting limits the length
 *
 * Like the JSON and Bloom filter modules, it declares that it handles I/O errors, and nothing
 * else. Its arguments change that:
 *
 *   --label TEXT       INFO reports the text as note_label
 *   --async-load       also declares support for async loading, alongside the old data
 *   --no-io-errors     declares nothing
 *   --limit-loads      note.max-length also applies to notes loaded from an RDB
 *   --search           acts as a stand-in for the "search" module instead; see load_search
 *   --use-coordinator  has no effect
 *
 * It needs no headers and no libc, so the same binary loads in every image. To load it twice,
 * copy the file. */

typedef __SIZE_TYPE__ size_t;
typedef struct Context Context;
typedef struct String String;
typedef struct Key Key;
typedef struct Type Type;
typedef struct Io Io;
typedef struct Info Info;
typedef int Command(Context *, String **, int);

enum { OK, FAILED };
enum { READ = 1, WRITE = 2 };
enum { HANDLE_IO_ERRORS = 1, HANDLE_ASYNC_LOAD = 4 };
enum { BEFORE_KEYS = 1 };

/* Version 5 of the data type callbacks. */
typedef struct {
    unsigned long long version;
    void *(*load)(Io *, int);
    void (*save)(Io *, void *);
    void (*rewrite)(Io *, String *, void *);
    size_t (*memory)(const void *);
    void *digest;
    void (*free)(void *);
    int (*load_aux)(Io *, int, int);
    void (*save_aux)(Io *, int);
    int aux_moments;
    void *unused[8];
    /* Like save_aux, but the RDB omits the module if nothing is written. */
    void (*save_aux_if_any)(Io *, int);
} Callbacks;

#define API(F)                                                                                     \
    F(void, SetModuleAttribs, Context *, const char *, int, int)                                   \
    F(void, SetModuleOptions, Context *, int)                                                      \
    F(int, CreateCommand, Context *, const char *, Command *, const char *, int, int, int)         \
    F(Type *, CreateDataType, Context *, const char *, int, Callbacks *)                           \
    F(int, RegisterNumericConfig, Context *, const char *, long long, unsigned, long long,         \
      long long, void *, void *, void *, void *)                                                   \
    F(int, LoadConfigs, Context *)                                                                 \
    F(int, RegisterInfoFunc, Context *, void (*)(Info *, int))                                     \
    F(int, InfoAddSection, Info *, const char *)                                                   \
    F(int, InfoAddFieldCString, Info *, const char *, const char *)                                \
    F(int, InfoAddFieldLongLong, Info *, const char *, long long)                                  \
    F(void *, Alloc, size_t)                                                                       \
    F(void, Free, void *)                                                                          \
    F(char *, Strdup, const char *)                                                                \
    F(const char *, StringPtrLen, const String *, size_t *)                                        \
    F(Key *, OpenKey, Context *, String *, int)                                                    \
    F(void, CloseKey, Key *)                                                                       \
    F(Type *, ModuleTypeGetType, Key *)                                                            \
    F(void *, ModuleTypeGetValue, Key *)                                                           \
    F(int, ModuleTypeSetValue, Key *, Type *, void *)                                              \
    F(int, ReplicateVerbatim, Context *)                                                           \
    F(int, WrongArity, Context *)                                                                  \
    F(int, ReplyWithError, Context *, const char *)                                                \
    F(int, ReplyWithSimpleString, Context *, const char *)                                         \
    F(int, ReplyWithStringBuffer, Context *, const char *, size_t)                                 \
    F(int, ReplyWithNull, Context *)                                                               \
    F(void, SaveStringBuffer, Io *, const char *, size_t)                                          \
    F(char *, LoadStringBuffer, Io *, size_t *)                                                    \
    F(void, SaveUnsigned, Io *, unsigned long long)                                                \
    F(unsigned long long, LoadUnsigned, Io *)                                                      \
    F(int, IsIOError, Io *)                                                                        \
    F(void, EmitAOF, Io *, const char *, const char *, ...)

#define DECLARE(result, name, ...) static result (*name)(__VA_ARGS__);
API(DECLARE)

typedef struct {
    size_t length;
    char *text;
} Note;

static Type *note_type;
static long long max_length;
static int limits_loads;
static const char *label = "";
static unsigned long long indexes;
static int is_indexing;

static Note *new_note(char *text, size_t length) {
    Note *note = Alloc(sizeof(Note));
    note->text = text;
    note->length = length;
    return note;
}

static void free_note(void *note) {
    Free(((Note *)note)->text);
    Free(note);
}

static void *load_note(Io *io, int version) {
    size_t length;
    char *text = LoadStringBuffer(io, &length);
    if (IsIOError(io)) return 0;
    if (!limits_loads || length <= (size_t)max_length) return new_note(text, length);
    Free(text);
    return 0;
}

static void save_note(Io *io, void *note) {
    SaveStringBuffer(io, ((Note *)note)->text, ((Note *)note)->length);
}

static void rewrite_note(Io *io, String *key, void *note) {
    EmitAOF(io, "NOTE.SET", "sb", key, ((Note *)note)->text, ((Note *)note)->length);
}

static size_t memory_of_note(const void *note) {
    return sizeof(Note) + ((const Note *)note)->length;
}

static int set_note(Context *context, String **words, int count) {
    if (count != 3) return WrongArity(context);
    size_t length;
    const char *given = StringPtrLen(words[2], &length);
    if (length > (size_t)max_length) return ReplyWithError(context, "ERR longer than note.max-length");
    char *text = Alloc(length + 1);
    for (size_t at = 0; at < length; at++) text[at] = given[at];
    Key *key = OpenKey(context, words[1], READ | WRITE);
    ModuleTypeSetValue(key, note_type, new_note(text, length));
    CloseKey(key);
    ReplicateVerbatim(context);
    return ReplyWithSimpleString(context, "OK");
}

static int get_note(Context *context, String **words, int count) {
    if (count != 2) return WrongArity(context);
    Key *key = OpenKey(context, words[1], READ);
    Note *note = key && ModuleTypeGetType(key) == note_type ? ModuleTypeGetValue(key) : 0;
    if (note) ReplyWithStringBuffer(context, note->text, note->length);
    else ReplyWithNull(context);
    if (key) CloseKey(key);
    return OK;
}

static long long get_max_length(const char *name, void *data) {
    return max_length;
}

static int set_max_length(const char *name, long long value, void *data, String **error) {
    max_length = value;
    return OK;
}

static void report_label(Info *info, int is_crash) {
    InfoAddSection(info, "");
    InfoAddFieldCString(info, "label", label);
}

static void save_indexes_if_any(Io *io, int moment) {
    if (indexes > 0) SaveUnsigned(io, indexes);
}

static int load_indexes(Io *io, int version, int moment) {
    indexes = LoadUnsigned(io);
    return IsIOError(io) ? FAILED : OK;
}

static int create_index(Context *context, String **words, int count) {
    indexes++;
    ReplicateVerbatim(context);
    return ReplyWithSimpleString(context, "OK");
}

/* FT.BACKFILL starts or stops the simulated index backfill, on this node only. */
static int toggle_indexing(Context *context, String **words, int count) {
    is_indexing = !is_indexing;
    return ReplyWithSimpleString(context, "OK");
}

static void report_indexes(Info *info, int is_crash) {
    InfoAddSection(info, "index_stats");
    InfoAddFieldLongLong(info, "number_of_indexes", indexes);
    InfoAddFieldCString(info, "background_indexing_status", is_indexing ? "IN_PROGRESS" : "NO_ACTIVITY");
}

/* FT.CREATE only increments a counter. It propagates to replicas and snapshots but not to other
 * shards, so a test controls when a new shard learns of an index. INFO reports the counter as
 * search_number_of_indexes. */
static int load_search(Context *context) {
    static Callbacks callbacks = {.version = 5, .aux_moments = BEFORE_KEYS};
    callbacks.load_aux = load_indexes;
    callbacks.save_aux_if_any = save_indexes_if_any;
    SetModuleAttribs(context, "search", 1, 1);
    SetModuleOptions(context, HANDLE_IO_ERRORS | HANDLE_ASYNC_LOAD);
    return !CreateDataType(context, "Vk-Search", 0, &callbacks) ||
           CreateCommand(context, "ft.create", create_index, "write", 0, 0, 0) ||
           CreateCommand(context, "ft.backfill", toggle_indexing, "", 0, 0, 0) ||
           RegisterInfoFunc(context, report_indexes);
}

static int load_notes(Context *context, int options) {
    static Callbacks callbacks = {
        .version = 5, .load = load_note, .save = save_note, .rewrite = rewrite_note,
        .memory = memory_of_note, .free = free_note};
    SetModuleAttribs(context, "note", 1, 1);
    SetModuleOptions(context, options);
    note_type = CreateDataType(context, "note-text", 0, &callbacks);
    return !note_type ||
           CreateCommand(context, "note.set", set_note, "write deny-oom", 1, 1, 1) ||
           CreateCommand(context, "note.get", get_note, "readonly", 1, 1, 1) ||
           RegisterNumericConfig(context, "max-length", 1 << 20, 0, 1, 1 << 29, get_max_length,
                                 set_max_length, 0, 0) ||
           LoadConfigs(context) || RegisterInfoFunc(context, report_label);
}

static int is_word(String *word, const char *expected) {
    const char *text = StringPtrLen(word, 0);
    while (*text && *text == *expected) text++, expected++;
    return *text == *expected;
}

int ValkeyModule_OnLoad(Context *context, String **words, int count) {
    /* The context's first field is the function that looks up all other API functions. */
    int (*find)(const char *, void *) = *(void **)context;
#define FIND(result, name, ...) if (find("ValkeyModule_" #name, &name) != OK) return FAILED;
    API(FIND)
    int options = HANDLE_IO_ERRORS, is_search = 0;
    for (int at = 0; at < count; at++) {
        if (is_word(words[at], "--label") && ++at < count) label = Strdup(StringPtrLen(words[at], 0));
        else if (is_word(words[at], "--async-load")) options |= HANDLE_ASYNC_LOAD;
        else if (is_word(words[at], "--limit-loads")) limits_loads = 1;
        else if (is_word(words[at], "--no-io-errors")) options = 0;
        else if (is_word(words[at], "--search")) is_search = 1;
        else if (!is_word(words[at], "--use-coordinator")) return FAILED;
    }
    return is_search ? load_search(context) : load_notes(context, options);
}
