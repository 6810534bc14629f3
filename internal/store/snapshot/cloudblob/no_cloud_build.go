//go:build !cloud

package cloudblob

// kinds returns nil, because this build has no cloud client libraries.
func kinds() map[string]kind { return nil }
