package diskspace

import "fmt"

// Size formats a number of bytes for display, such as "1.5 GiB".
func Size(n int64) string {
	const units = "KMGTPE"
	x, u := float64(n), -1
	for x >= 1024 && u < len(units)-1 {
		x, u = x/1024, u+1
	}
	if u < 0 {
		return fmt.Sprintf("%d B", n)
	}
	return fmt.Sprintf("%.1f %ciB", x, units[u])
}
