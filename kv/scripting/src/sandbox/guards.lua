-- Prices, read-only tables, and the guards that guards.rs calls. The files of this folder are one
-- chunk, in the order of interpreter.rs. Its own code has no guards, so it must pay for what it does.

local natives, pay, locate, BYTES_A_STEP, FEW, HOOK_PERIOD, LONG = ...
local error, getmetatable, next, rawget, select, setmetatable, tonumber, type, unpack, xpcall =
  error, getmetatable, next, rawget, select, setmetatable, tonumber, type, unpack, xpcall

-- The state of a run. `run` resets all of it.
local owed, source_size, identities, root, host, environment, wanted, callback

-- Prices in steps: of printing a number, and of a value in a list of arguments or results.
local PRINT, LISTED = 60, 4

local function settle(steps)
  owed = 0
  if not pay(steps) then error("out of steps", 0) end
end

-- Collects small amounts, since a call of Rust is dear.
local function charge(steps)
  steps = owed + steps
  if steps > 500 then settle(steps) else owed = steps end
end

local function scan(value)
  if type(value) == "string" then charge(#value) end
end

local has_address = { table = true, ["function"] = true, thread = true }

-- The address of a key would decide the order of `pairs`, and the length of a table with holes.
local function check_key(key)
  if has_address[type(key)] then error("a " .. type(key) .. " cannot be the key of a table") end
end

local function refuse()
  error("Attempt to modify a readonly table")
end

-- A read-only table is an empty proxy. This has the contents of each.
local contents = {}

local function freeze(fields, shown_metatable)
  local proxy = {}
  contents[proxy] = fields
  return setmetatable(proxy, { __index = fields, __newindex = refuse, __metatable = shown_metatable or proxy })
end

local EMPTY = freeze({})

-- See native.rs for both.
local function results(status, ...)
  if status == true then return ... end
  if status then return unpack((...), 1, status) end
  error((...))
end

local function wrap(native)
  return function(...)
    local count = select("#", ...)
    if count > FEW then return results(native(count, { ... })) end
    return results(native(count, ...))
  end
end

for _, library in next, natives do
  for name, native in next, library do
    if type(native) == "function" then library[name] = wrap(native) end
  end
end

local metamethod = natives.sandbox.metamethod

local guards = { ["(charge)"] = charge, ["(scan)"] = scan, ["(key)"] = check_key, ["(refuse)"] = refuse }

-- See string_collisions.rs.
local function made(text)
  if #text >= LONG then natives.sandbox.made(text) end
  return text
end
guards["(made)"] = made

guards["(values)"] = function(...)
  charge(select("#", ...) * LISTED)
end

guards["(part)"] = function(value)
  local kind = type(value)
  if kind == "string" then return charge(#value / BYTES_A_STEP) end
  if kind == "number" then return charge(PRINT) end
  -- What it returns would be joined to the next part unpaid.
  if metamethod(value, "__concat") then error("__concat is not supported") end
end

guards["(power)"] = function(base, exponent)
  if tonumber(base) and tonumber(exponent) then return natives.math.pow(base, exponent) end
  return base ^ exponent
end
