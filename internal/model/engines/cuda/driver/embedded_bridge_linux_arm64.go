package driver

import _ "embed"

//go:embed bridge/bridge_linux_arm64
var program []byte
