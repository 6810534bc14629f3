"""Writes rows to the stream, in the same way as the command `tidemill produce`."""

# client.produce is for inputs with an identity. Parquet files, Arrow files and explicit ids get the same identity as in the
# command, so either can continue the other's work. An in-memory table is identified by a hash of its names, types and values,
# regardless of chunking. An iterator needs an id.
#
# client.append is for events, and every call adds its rows: two identical clicks are two events. Its messages therefore have no
# idempotency key. Each message does carry a random number. If an acknowledgement is lost, the client looks for that number in the
# log to see whether it must send the message again.
#
# All rows are validated before the first is sent. Otherwise an error could occur after half of the rows were stored. The
# corrected table would have a different hash, so producing it would store that half again.
#
# Values are converted to the topic's types only where no value changes, since pandas and polars often pick other types by
# themselves.
#
# Rejected:
#   - An id per event. Callers have none at hand, and a constant id would swallow events.
#   - One method with a switch. Its default would be silently wrong for half of the callers.
#
# Limits. If the stream does not answer for a minute, append reports that the rows may or may not be stored. A guess would lose or
# duplicate them.
