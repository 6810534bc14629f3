"""Writes rows to the stream, in the same way as the command `tidemill produce`."""
