-- The libraries `string`, `table` and `math`, as far as they are not written in Rust.

local strings, tables, maths = natives.string, natives.table, natives.math

for _, name in ipairs({ "char", "lower", "upper", "reverse" }) do
  strings[name] = scanning(string[name], LISTED)
end

function strings.len(text)
  if type(text) == "string" then return #text end
  charge(PRINT)
  return string.len(text)
end

local format = scanning(function(...) return string.format(...) end, PRINT)

function strings.format(...)
  local text = format(...)
  charge(#text)
  return made(text)
end

function strings.sub(text, first, last)
  local part = string.sub(text, integer(first, 2), integer(last, 3, -1))
  charge(#part / BYTES_A_STEP)
  return made(part)
end

local function listed(...)
  charge(select("#", ...) * LISTED)
  return ...
end

function strings.byte(text, first, last)
  if last == nil then return string.byte(text, integer(first, 2, 1)) end
  return listed(string.byte(text, integer(first, 2, 1), integer(last, 3)))
end

function strings.gmatch(text, pattern)
  local from = 0
  charge(30)
  local function advance(after, ...)
    from = after or from
    return ...
  end
  return function() return advance(natives.sandbox.gmatch(text, pattern, from)) end
end
strings.gfind = strings.gmatch

-- Rust calls no Lua, which keeps its stack flat. So it only cuts the text into pieces here.
function strings.gsub(text, pattern, replacement, limit)
  local kind = type(replacement)
  if kind ~= "function" and kind ~= "table" then return natives.sandbox.gsub(text, pattern, replacement, limit) end
  local pieces, count = natives.sandbox.cut(text, pattern, nil, limit)
  for at = 2, 2 * count, 2 do
    local match, value = pieces[at]
    if kind == "table" then value = replacement[match[2]] else value = replacement(unpack(match, 2)) end
    pieces[at] = value or match[1]
    local given = type(pieces[at])
    if given ~= "string" and given ~= "number" then error("invalid replacement value (a " .. given .. ")") end
  end
  return tables.concat(pieces), count
end

-- Returns the length of a list that is to change. With a few keys, Lua's can be 2^31.
local function writable_length(list)
  if type(list) ~= "table" then expect("table", list) end
  if contents[list] then refuse() end
  if #list >= 2 ^ 29 then error("array too big") end
  return #list
end

local function shifted_from(position, length)
  position = integer(position, 2, length)
  if position < length then charge((length - position) * (position < 1 and 10 or 2)) end
  return position
end

function tables.insert(list, ...)
  local length = writable_length(list)
  if select("#", ...) ~= 2 then return table.insert(list, ...) end
  local position, value = ...
  table.insert(list, shifted_from(position, length), value)
end

function tables.remove(list, position)
  return table.remove(list, shifted_from(position, writable_length(list)))
end

local function ascending(one, other)
  scan(one)
  return one < other
end

function tables.sort(list, precedes)
  writable_length(list)
  table.sort(list, precedes and function(one, other) return (precedes(one, other)) end or ascending)
end

tables.getn = table.getn

function tables.maxn(fields)
  local highest = 0
  for key in globals.pairs(fields) do
    if type(key) == "number" and key > highest then highest = key end
  end
  return highest
end

function tables.foreach(fields, visit)
  for key, value in globals.pairs(fields) do
    local result = visit(key, value)
    if result ~= nil then return result end
  end
end

function tables.foreachi(list, visit)
  for at = 1, table.getn(list) do
    local result = visit(at, rawget(list, at))
    if result ~= nil then return result end
  end
end

-- These have exact results, whichever C library computes them.
for _, name in ipairs({ "abs", "ceil", "deg", "floor", "frexp", "ldexp", "max", "min", "modf", "rad", "sqrt" }) do
  maths[name] = scanning(math[name])
end
maths.fmod = scanning(math.fmod, PRINT)
maths.mod, maths.pi, maths.huge = maths.fmod, math.pi, math.huge
