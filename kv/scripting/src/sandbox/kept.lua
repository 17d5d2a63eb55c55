-- From level 14 on, the functions of a library are kept from one call to the next. See libraries.rs.

-- The functions that the library has registered, if it is run without one to call.
local callbacks

local register = natives.sandbox.register_function

function natives.sandbox.register_function(...)
  local name, body = register(...)
  if callbacks then callbacks[name] = body end
  return name, body
end

local keys, arguments

local function call_kept()
  if callback then return (callback(keys, arguments)) end
end

-- For a library without a name, returns its functions. For a name without a library, `chunk` is these.
function run(chunk, size, is_library, name, ...)
  if name and not is_library then
    source_size, identities, environment, phase.__index = size, nil, of_libraries, globals
    callback, keys, arguments = chunk[name], ...
    local succeeded, result = xpcall(call_kept, report)
    identities, callback, keys, arguments = nil
    return succeeded, result
  end
  callbacks = is_library and not name and {}
  if not callbacks then return unmetered(chunk, size, is_library, name, ...) end
  local succeeded, problem = unmetered(chunk, size, true)
  local registered = callbacks
  callbacks = false
  return succeeded, succeeded and registered or problem
end
