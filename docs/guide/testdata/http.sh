tidemill start &
