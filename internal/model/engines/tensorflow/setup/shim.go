package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
)

// trampolineAssembly returns the assembly code of the shim's function i, which jumps through slot i of the function table.
func trampolineAssembly(i int) string {
	if runtime.GOARCH == "arm64" {
		return fmt.Sprintf(`adrp x16, tm_tensorflow_slots+%d\nldr x16, [x16, :lo12:tm_tensorflow_slots+%d]\nbr x16\n`, 8*i, 8*i)
	}
	return fmt.Sprintf(`jmp *tm_tensorflow_slots+%d(%%rip)\n`, 8*i)
}

// shimSource returns the C source of the shim. The shim defines all functions in symbols, and opens the real library on
// demand, by default from dir. A program with the engine can therefore start without the library and report the
// problem.
func shimSource(dir string) string {
	var b strings.Builder
	n := len(symbols)
	fmt.Fprintf(&b, "#include <stddef.h>\n#define TM_COUNT %d\n#define TM_DIR %s\n", n, strconv.Quote(dir))
	b.WriteString("static void absent(void);\n")
	fmt.Fprintf(&b, "__attribute__((visibility(\"hidden\"))) void *tm_tensorflow_slots[TM_COUNT] = {[0 ... %d] = (void *)absent};\n", n-1)
	b.WriteString("static const char *const names[TM_COUNT] = {\n")
	for _, s := range symbols {
		fmt.Fprintf(&b, "\t%q,\n", s)
	}
	b.WriteString("};\n")
	for i, s := range symbols {
		fmt.Fprintf(&b, "__asm__(\".text\\n.p2align 4\\n.globl %s\\n.type %s, %%function\\n%s:\\n%s\");\n", s, s, s, trampolineAssembly(i))
	}
	b.WriteString(gone)
	b.WriteString(loader)
	return b.String()
}

// buildShim writes libtensorflow.a to dir, for the library in lib. It returns the library's version.
func (s *installer) buildShim(dir, lib string) (version string, err error) {
	check := filepath.Join(dir, "check")
	made, err := os.ReadFile(filepath.Join(dir, "shim.c"))
	if err == nil && string(made) == shimSource(lib) {
		if out, err := s.commandOutput(check, lib); err == nil {
			return strings.TrimSpace(out), nil
		}
	}
	if err := s.compileShim(dir, lib); err != nil {
		return "", err
	}
	out, err := s.commandOutput(check, lib)
	if err != nil {
		return "", fmt.Errorf("the library in %s does not load: %w (set LIBTENSORFLOW to another library's directory, or unset it)", lib, err)
	}
	return strings.TrimSpace(out), nil
}

// compileShim writes libtensorflow.a and the program check to dir. lib is the default directory of the library, or "".
func (s *installer) compileShim(dir, lib string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	for name, text := range map[string]string{"shim.c": shimSource(lib), "check.c": "#include <stddef.h>\n" + checker} {
		if err := os.WriteFile(file(name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	cc := cmp.Or(os.Getenv("CC"), "cc")
	_ = os.Remove(file("libtensorflow.a"))
	for _, args := range [][]string{
		{cc, "-O2", "-fPIC", "-c", "-o", file("shim.o"), file("shim.c")},
		{"ar", "rcs", file("libtensorflow.a"), file("shim.o")},
		{cc, "-O2", "-o", file("check"), file("check.c"), "-L" + dir, "-ltensorflow", "-ldl"},
	} {
		if _, err := s.commandOutput(args[0], args[1:]...); err != nil {
			return fmt.Errorf("build the shim: %w", err)
		}
	}
	return nil
}
