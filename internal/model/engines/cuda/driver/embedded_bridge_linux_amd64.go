package driver

import _ "embed"

//go:embed bridge/bridge_linux_amd64
var program []byte
