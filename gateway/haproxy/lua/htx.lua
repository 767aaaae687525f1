-- Looks into HAProxy's buffers with the fetches that stages/htx.py describes, where it allows that.

local htx = {}

htx.IS_USABLE = os.getenv("HTX_FETCHES") ~= nil

-- Return whether a request without a Content-Length is known to have arrived as a whole.
function htx.is_complete(txn)
  if not htx.IS_USABLE then
    return txn:get_var("txn.has_no_body") ~= nil
  end
  local has_end = txn.f:internal_htx_has_eom()
  return has_end == true or has_end == 1
end

-- Return the status of the last response in the buffer, where interim ones come first, or nil.
-- Without the fetches, this is the status of the first one.
function htx.last_status(txn)
  if not htx.IS_USABLE then
    return txn.f:status()
  end
  for block = (txn.f:internal_htx_nbblks() or 0) - 1, 0, -1 do
    if txn.f:internal_htx_blk_type(tostring(block)) == "HTX_BLK_RES_SL" then
      return tonumber(txn.f:internal_htx_blk_start_line(tostring(block)):match(" (%d+)"))
    end
  end
end

return htx
