-- From level 11 on, native code answers the usual calls of these functions. See shortcuts.c in the package `lua`.

local attach = select(8, ...)

attach(check_key, "check_key")
attach(next_pair, "next_pair")
attach(next_element, "next_element")
attach(tables.insert, "insert")
for _, name in ipairs({ "tonumber", "tostring", "unpack" }) do attach(globals[name], name) end
for _, name in ipairs({ "byte", "len", "sub" }) do attach(strings[name], name) end
for _, name in ipairs({ "abs", "ceil", "floor", "max", "min" }) do attach(maths[name], name) end

-- The numbers are those of shortcuts.rs.
attach(redis.call, 1)
attach(redis.pcall, 1)
attach(natives.cmsgpack.unpack, 2)
