-- The library `redis`, the environments of programs, and the function that runs one.

local function merge(into, from)
  for name, value in next, from do into[name] = value end
  return into
end

local strict = {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. globals.tostring(name) .. "'")
  end,
}

-- What a library sees of `redis` while it registers its functions.
local registrar = {
  log = natives.redis.log, LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REDIS_VERSION = "7.0.15", REDIS_VERSION_NUM = 0x07000f,
}
local redis = merge(natives.redis, registrar)
merge(redis, { REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3 })

-- The numbers are those of redis.rs.
for request, name in ipairs({ "call", "pcall", "acl_check_cmd" }) do
  redis[name] = wrap(function(...) return host(request, ...) end)
end
function redis.replicate_commands() return true end
function redis.breakpoint() return false end
function redis.debug() end

globals.coroutine = freeze(coroutines, EMPTY)
for _, name in ipairs({ "string", "table", "math", "redis", "cjson", "cmsgpack", "struct", "bit" }) do
  globals[name] = freeze(natives[name], EMPTY)
end
globals._G = freeze(setmetatable(globals, strict), EMPTY)
merge(getmetatable(""), { __index = strings, __metatable = freeze({ __index = globals.string }, EMPTY) })

-- No script can get hold of an environment, and a guard refuses assignments to globals.
local of_scripts = setmetatable(merge(merge({}, globals), guards), strict)
local while_loading = setmetatable({ redis = freeze(setmetatable(registrar, strict), EMPTY) }, strict)
local phase = { __index = globals }
local of_libraries = setmetatable(merge({}, guards), phase)

function registrar.register_function(...)
  if phase.__index ~= while_loading then
    error({ err = "ERR redis.register_function can only be called on FUNCTION LOAD command" })
  end
  local name, body = natives.sandbox.register_function(...)
  if name == wanted then callback = body end
end

-- Returns the text of the error reply, and the place of the error.
local function report(problem)
  local located, place = handle(problem)
  if type(located) ~= "table" then return { "ERR " .. globals.tostring(located), place } end
  local text = rawget(located, "err")
  return { type(text) == "string" and text or "ERR unknown error", place }
end

local function run(chunk, size, is_library, name, keys, arguments, new_host)
  owed, source_size, identities, root = 0, size, nil, coroutine.running()
  host, wanted, callback = new_host, name, nil
  environment = is_library and of_libraries or of_scripts
  setfenv(chunk, environment)
  local body = chunk
  if is_library then
    -- A library is loaded anew for each call, or its upvalues would carry state from one to the next.
    function body()
      phase.__index = while_loading
      chunk()
      phase.__index = globals
      if callback then return (callback(keys, arguments)) end
    end
  else
    of_scripts.KEYS, of_scripts.ARGV = keys, arguments
  end
  local succeeded, result = xpcall(body, report)
  of_scripts.KEYS, of_scripts.ARGV, identities, root, callback = false, false, nil, nil, nil
  return succeeded, result
end
