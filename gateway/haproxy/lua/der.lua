-- Splits the DER encoding of certificates that OpenSSL has parsed already.

local der = {}

local VERSION_TAG = 0xA0

-- Return where the content of the element at `start` begins, and where the next element does.
local function bounds(data, start)
  local length, content = data:byte(start + 1), start + 2
  if length >= 0x80 then
    length, content = string.unpack(">I" .. length - 0x80, data, content)
  end
  return content, content + length
end

-- Return the consecutive elements of some data, such as the certificates of a chain.
function der.split(data, start)
  local list = {}
  start = start or 1
  while start <= #data do
    local _, next_start = bounds(data, start)
    list[#list + 1], start = data:sub(start, next_start - 1), next_start
  end
  return list
end

local function children(element)
  return der.split(element, (bounds(element, 1)))
end

-- Return whether a certificate's issuer is its subject, as that of a root is.
function der.is_self_issued(certificate)
  local fields = children(children(certificate)[1])
  local issuer = fields[1]:byte() == VERSION_TAG and 4 or 3
  return fields[issuer] == fields[issuer + 2]
end

-- Return the number of intermediate CAs in the chain that a client has sent with its certificate.
function der.count_intermediates(txn)
  local count = 0
  for _, certificate in ipairs(der.split(txn.sf:ssl_c_chain_der())) do
    count = count + (der.is_self_issued(certificate) and 0 or 1)
  end
  return tostring(count)
end

return der
