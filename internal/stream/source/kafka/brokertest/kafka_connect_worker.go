package brokertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tidemill/tidemill/internal/system/process"
)

// Connect runs a standalone Kafka Connect worker until the test ends. Each argument holds the properties of one
// connector. The broker's jars must be those of ../testdata/connect/pom.xml.
func (b *Broker) Connect(connectors ...string) {
	t := b.t
	t.Helper()
	worker := strings.Join([]string{
		"bootstrap.servers=" + b.Addr, "listeners=http://127.0.0.1:" + FreePorts(t, 1)[0], "plugin.discovery=service_load",
		"offset.storage.file.filename=" + filepath.Join(b.dir, "offsets"),
		"key.converter=org.apache.kafka.connect.json.JsonConverter", "value.converter=org.apache.kafka.connect.json.JsonConverter",
	}, "\n")
	args := []string{"-Xmx768m", "-XX:+UseSerialGC", "-cp", filepath.Join(b.jars, "*"), "org.apache.kafka.connect.cli.ConnectStandalone"}
	for i, text := range append([]string{worker}, connectors...) {
		name := filepath.Join(b.dir, fmt.Sprintf("connect%d.properties", i))
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		args = append(args, name)
	}
	var log strings.Builder
	cmd := process.Command("java", args...)
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		seen := map[string]bool{}
		for line := range strings.Lines(log.String()) {
			if t.Failed() && strings.Contains(line, "Exception") && !seen[line] {
				seen[line] = true
				t.Log("Kafka Connect:", line)
			}
		}
	})
}
