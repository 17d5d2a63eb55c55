-- The basic functions, and coroutines.

local globals = { _VERSION = _VERSION, assert = assert, rawequal = rawequal, type = type, getmetatable = getmetatable }

-- Makes an argument an integer that C can neither wrap nor overflow. `locate` replaces the name
-- 'original' in messages by the one that the script used.
local function integer(value, position, default)
  if type(value) ~= "number" then
    if value == nil and default then return default end
    scan(value)
    value = tonumber(value)
      or error("bad argument #" .. position .. " to 'original' (number expected, got " .. type(value) .. ")")
  end
  if value >= 0 then return value < 2 ^ 29 and value - value % 1 or 2 ^ 29 end
  return value > -2 ^ 29 and value + -value % 1 or -2 ^ 29
end

local function expect(kind, value)
  if type(value) ~= kind then
    error("bad argument #1 to 'original' (" .. kind .. " expected, got " .. type(value) .. ")")
  end
end

-- Wraps a function of C that reads its arguments to their ends.
local function scanning(original, price)
  return function(...)
    local count = select("#", ...)
    if count > 2 then
      local values = { ... }
      for at = 1, count do scan(values[at]) end
    else
      local first, second = ...
      scan(first)
      if second then scan(second) end
    end
    if price then charge(price * count) end
    return original(...)
  end
end

globals.tonumber = scanning(tonumber)

function globals.select(index, ...)
  return select(index == "#" and index or integer(index, 1), ...)
end

function globals.unpack(list, first, last)
  expect("table", list)
  if not (first or last) and #list < 8000 then
    charge(#list * LISTED)
    return unpack(list)
  end
  first, last = integer(first, 2, 1), integer(last or #list, 3)
  if last - first >= 8000 or first == -2 ^ 29 or last == 2 ^ 29 then error("too many results to unpack") end
  if last > first then charge((last - first) * LISTED) end
  return unpack(list, first, last)
end

local function next_pair(fields, key)
  return next(contents[fields] or fields, key)
end
globals.next = next_pair

function globals.pairs(fields)
  expect("table", fields)
  return next_pair, fields, nil
end

local function next_element(list, index)
  if type(index) ~= "number" then index = integer(index, 2) end
  local value = rawget(list, index + 1)
  if value ~= nil then return index + 1, value end
end

function globals.ipairs(list)
  expect("table", list)
  return next_element, list, 0
end

function globals.rawget(fields, key)
  return rawget(contents[fields] or fields, key)
end

function globals.rawset(fields, key, value)
  if contents[fields] then refuse() end
  check_key(key)
  return rawset(fields, key, value)
end

function globals.setmetatable(fields, ...)
  if contents[fields] then refuse() end
  return setmetatable(fields, ...)
end

-- Shows a serial number in place of an address.
function globals.tostring(...)
  local value = ...
  local kind = type(value)
  if kind == "number" then charge(PRINT) end
  if kind == "userdata" then return "userdata: (nil)" end
  if not has_address[kind] or metamethod(value, "__tostring") then return tostring(...) end
  identities = identities or { count = 0 }
  if not identities[value] then
    identities.count = identities.count + 1
    identities[value] = string.format("%s: 0x%08x", kind, identities.count)
  end
  return identities[value]
end

function globals.collectgarbage() return 0 end
globals.gcinfo = globals.collectgarbage

function globals.loadstring(source, name)
  local chunk, message = natives.sandbox.loadstring(source, name)
  if not chunk then return nil, message end
  source_size = source_size + string.len(source)
  return setfenv(chunk, environment)
end

function globals.load(reader, name)
  expect("function", reader)
  local parts = {}
  for part in function() return reader() end do
    if part == "" then break end
    parts[#parts + 1] = part
  end
  return globals.loadstring(natives.table.concat(parts), name or "=(load)")
end

function globals.error(problem, level)
  level = integer(level, 2, 1)
  error(problem, level > 0 and level < 200 and level + 1 or 0)
end

-- Every error passes here before a script sees it. To name a variable, Lua has read the function's code.
local function handle(problem)
  if not pay(400 + source_size / 16 + (type(problem) == "string" and #problem or 0)) then return end
  return locate(problem)
end

-- No script goes on after it has caught the end of its budget.
local function caught(succeeded, ...)
  if not succeeded then settle(owed) end
  return succeeded, ...
end

-- As in Redis, `pcall` returns the text of an error reply.
local function handle_as_text(problem)
  local text = type(problem) == "table" and rawget(problem, "err")
  return (handle(type(text) == "string" and text or problem))
end

function globals.pcall(callee, ...)
  local count, values = select("#", ...), { ... }
  charge(30)
  return caught(xpcall(function() return callee(unpack(values, 1, count)) end, handle_as_text))
end

function globals.xpcall(callee, handler)
  charge(20)
  return caught(xpcall(callee, function(problem)
    problem = handle(problem)
    -- Lua counts no instructions while it handles an error of the hook.
    if pay(0) then return (handler(problem)) end
  end))
end

local coroutines = { status = coroutine.status, yield = coroutine.yield }

-- Each coroutine counts its instructions anew, and may end before the hook has seen any.
function coroutines.create(body)
  charge(HOOK_PERIOD + 200)
  return coroutine.create(body)
end

local function resumed(succeeded, ...)
  if succeeded then return true, ... end
  return caught(false, (handle((...))))
end

function coroutines.resume(...)
  charge(20)
  return resumed(coroutine.resume(...))
end

local function yielded(succeeded, ...)
  if succeeded then return ... end
  error((...))
end

function coroutines.wrap(body)
  local thread = coroutines.create(body)
  return function(...) return yielded(coroutines.resume(thread, ...)) end
end

function coroutines.running()
  local thread = coroutine.running()
  return thread ~= root and thread or nil
end
