package cudatest

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// This file translates PTX to C++, one statement per instruction, so that the stand-in can run the same text that a
// real driver receives. It supports only the instructions that the kernels use, and rejects others. standin/ptx.h
// defines the functions that the C++ calls.

// expressions maps each instruction that sets one register to a C++ expression for its value. The key is the whole
// opcode, or the opcode without its type suffix. $N is operand N in that type, #N is the same operand as unsigned, @N
// is a u32, and ?N is a predicate.
var expressions = map[string]string{
	"mov": "$1", "cvta.to.global": "$1", "selp": "?3 ? $1 : $2",

	"add": "#1 + #2", "sub": "#1 - #2", "neg": "-#1", "mul": "#1 * #2", "mul.lo": "#1 * #2", "mad.lo": "#1 * #2 + #3",
	"mul.wide.s32": "(s64)$1 * $2", "mul.wide.u32": "(u64)$1 * $2", "div": "$2 ? $1 / $2 : -1", "rem": "$2 ? $1 % $2 : -1",
	"min.s64": "$1 < $2 ? $1 : $2", "min.u64": "$1 < $2 ? $1 : $2",
	"max.s32": "$1 > $2 ? $1 : $2", "max.s64": "$1 > $2 ? $1 : $2", "max.u64": "$1 > $2 ? $1 : $2",

	"and": "$1 & $2", "or": "$1 | $2", "xor": "$1 ^ $2", "not": "~$1", "not.pred": "!$1",
	"shl": "shift_left(#1, @2)", "shr": "shift_right($1, @2)", "bfi.b64": "insert($1, $2, @3, @4)",

	"fma.rn": "std::fma($1, $2, $3)", "div.rn": "$1 / $2", "rcp.rn": "1 / $1", "sqrt.rn": "std::sqrt($1)", "abs.f32": "std::fabs($1)",
	"fma.rm.f32": "rounded(FE_DOWNWARD, $1, $2, $3)", "add.rz.f32": "rounded(FE_TOWARDZERO, $1, 1, $2)", "ex2.approx.ftz.f32": "std::exp2($1)",

	"setp.eq": "$1 == $2", "setp.ne": "$1 < $2 || $1 > $2", "setp.lt": "$1 < $2", "setp.le": "$1 <= $2", "setp.gt": "$1 > $2", "setp.ge": "$1 >= $2",
	"setp.ltu": "!($1 >= $2)", "setp.leu": "!($1 > $2)", "setp.geu": "!($1 < $2)", // these comparisons are true if an operand is NaN

	"cvt.u32": "$1", "cvt.u64": "$1", "cvt.s64": "$1", "cvt.f64": "$1", "cvt.rn.f32": "$1", "cvt.rn.f64": "$1",
	"cvt.rzi.s64": "to_s64($1)", "cvt.rmi.f32.f32": "floorf($1)", "cvt.sat.f32.f32": "$1 > 0 ? fminf($1, 1) : 0",
	"cvt.rna.tf32.f32": "to_tf32($1)", "cvt.rn.bf16x2.f32": "to_bf16($1) << 16 | to_bf16($2)",

	"shfl.sync.bfly.b32": "butterfly($1, $2, $3, $4)",
}

var (
	registerTypes = map[string]string{"%p": "pred", "%f": "f32", "%fd": "f64", "%r": "b32", "%rd": "b64"}
	builtins      = map[string]string{
		"%tid.x": "threadIdx.x", "%ntid.x": "blockDim.x", "%ctaid.x": "blockIdx.x", "%ctaid.y": "blockIdx.y", "%ctaid.z": "blockIdx.z", "shared_memory": "0",
	}

	entryLine       = regexp.MustCompile(`^\.visible \.entry (\w+)\($`)
	parameterLine   = regexp.MustCompile(`^\.param \.align 8 \.b8 \w+\[(\d+)\]$`)
	threadsLine     = regexp.MustCompile(`^\.maxntid (\d+), 1, 1$`)
	registersLine   = regexp.MustCompile(`^\.reg \.(\w+)\s+%(\w+)<(\d+)>;$`)
	ignoredLine     = regexp.MustCompile(`^($|\)$|\.(version|target|address_size|extern \.shared|minnctapersm|pragma) )`)
	instructionLine = regexp.MustCompile(`^(?:@(!?)%(\w+)\s+)?([\w.]+)\s*(.*);$`)
	operandText     = regexp.MustCompile(`[^\s,{}]+`) // each register of a vector counts as a separate operand
	placeholder     = regexp.MustCompile(`[$#@?]\d`)
	memoryOpcode    = regexp.MustCompile(`^(ld|st)\.(param|global|shared)(\.v4)?\.[fsu](32|64)$`)
)

// translatePTXToCPP converts a part of a PTX module to C++. The second argument is the number of the part's first line in the
// module.
func translatePTXToCPP(ptx string, first int) (string, error) {
	var b strings.Builder
	b.WriteString("#include \"ptx.h\"\n")
	var name, threads string
	for i, text := range strings.Split(ptx, "\n") {
		line := first + i
		text, _, _ = strings.Cut(text, "//")
		text = strings.TrimSpace(text)
		if m := instructionLine.FindStringSubmatch(text); m != nil && text[0] != '.' {
			s, err := translateInstruction(m[3], operandText.FindAllString(m[4], -1), line)
			if err != nil {
				return "", fmt.Errorf("line %d of the PTX: %w", line, err)
			}
			if m[2] != "" {
				fmt.Fprintf(&b, "if (%s_%s) ", m[1], m[2])
			}
			fmt.Fprintf(&b, "{ %s }\n", s)
		} else if m := entryLine.FindStringSubmatch(text); m != nil {
			name = m[1]
		} else if m := parameterLine.FindStringSubmatch(text); m != nil {
			fmt.Fprintf(&b, "struct %s_parameter { u64 words[%s / 8]; };\n", name, m[1])
		} else if m := threadsLine.FindStringSubmatch(text); m != nil {
			threads = m[1]
		} else if m := registersLine.FindStringSubmatch(text); m != nil {
			n, _ := strconv.Atoi(m[3])
			for r := range n {
				fmt.Fprintf(&b, "%s _%s%d; ", m[1], m[2], r)
			}
		} else if text == "{" {
			fmt.Fprintf(&b, "extern \"C\" void %s(%[1]s_parameter P) {\nif (blockDim.x > %s) trap(\"too many threads\", %d);\n", name, threads, line)
		} else if text == "}" {
			b.WriteString("}\n")
		} else if strings.HasSuffix(text, ":") {
			fmt.Fprintf(&b, "%s;\n", text[1:])
		} else if !ignoredLine.MatchString(text) {
			return "", fmt.Errorf("line %d of the PTX: cannot translate %q", line, text)
		}
	}
	return b.String(), nil
}

// translateInstruction translates one instruction.
func translateInstruction(opcode string, o []string, line int) (string, error) {
	switch opcode {
	case "ret":
		return "return;", nil
	case "bra", "bra.uni":
		return "goto " + o[0][1:] + ";", nil
	case "bar.sync":
		return "__syncthreads();", nil
	case "mma.sync.aligned.m16n8k8.row.col.f32.tf32.tf32.f32", "mma.sync.aligned.m16n8k16.row.col.f32.bf16.bf16.f32":
		s := fmt.Sprintf("u64 words[] = {%s}; f32 v[] = {%s}; mma(%t, v, words);", readOperands(o[4:10], "u32"), readOperands(o[10:], "f32"), strings.Contains(opcode, "bf16"))
		return s + registerAssignmentsCode(o[:4], "f32"), nil
	}
	parts := strings.Split(opcode, ".")
	typ := parts[len(parts)-1]
	if m := memoryOpcode.FindStringSubmatch(opcode); m != nil {
		if m[1] == "st" && len(o) == 2 {
			return fmt.Sprintf("*%s = %s;", checkedAddressExpr(o[0], m[2], typ, 1, line), readOperand(o[1], typ)), nil
		} else {
			n := len(o) - 1
			if m[1] == "ld" {
				return fmt.Sprintf("%s *v = %s;%s", typ, checkedAddressExpr(o[n], m[2], typ, n, line), registerAssignmentsCode(o[:n], typ)), nil
			}
		}
	}
	expression := cmp.Or(expressions[opcode], expressions[strings.TrimSuffix(opcode, "."+typ)])
	if expression == "" {
		return "", fmt.Errorf("%s is unknown; add it to cudatest/translate_ptx.go", opcode)
	}
	types := map[byte]string{'$': typ, '#': strings.Replace(typ, "s", "u", 1), '@': "u32", '?': "pred"}
	expression = placeholder.ReplaceAllStringFunc(expression, func(p string) string { return readOperand(o[p[1]-'0'], types[p[0]]) })
	switch {
	case parts[0] == "setp":
		typ = "pred"
	case parts[0] == "cvt":
		typ = strings.NewReplacer("tf32", "u32", "bf16x2", "u32").Replace(parts[len(parts)-2])
	case parts[1] == "wide":
		typ = typ[:1] + "64"
	}
	if to, inRange, ok := strings.Cut(o[0], "|"); ok { // a shuffle has a second result, a predicate
		return registerAssignmentCode(to, typ, expression) + registerAssignmentCode(inRange, "pred", "true"), nil
	}
	return registerAssignmentCode(o[0], typ, expression), nil
}

// checkedAddressExpr returns the checked address of n values, for an operand such as [%rd1+8].
func checkedAddressExpr(operand, space, typ string, n, line int) string {
	base, offset, _ := strings.Cut(strings.Trim(operand, "[]"), "+")
	if space == "param" {
		space = "global"
	}
	return fmt.Sprintf("(%s *)in_%s(%s + %s, %d * sizeof(%[1]s), %[6]d)", typ, space, readOperand(base, "u64"), readOperand(cmp.Or(offset, "0"), "u64"), n, line)
}

// readOperand returns an operand as a value of a type.
func readOperand(operand, typ string) string {
	switch {
	case builtins[operand] != "":
		return "(" + typ + ")" + builtins[operand]
	case strings.HasSuffix(operand, "_param_0"):
		return "(u64)&P"
	case operand[0] == '%':
		return translateConversion("_"+operand[1:], registerType(operand), typ)
	case strings.HasPrefix(operand, "0f"):
		return translateConversion("0x"+operand[2:]+"u", "u32", typ)
	case strings.HasPrefix(operand, "0d"):
		return translateConversion("0x"+operand[2:]+"ull", "u64", typ)
	}
	return "(" + typ + ")" + operand + "ull"
}

// registerAssignmentCode assigns an expression of a type to a register.
func registerAssignmentCode(register, typ, expression string) string {
	return fmt.Sprintf(" _%s = %s;", register[1:], translateConversion("("+typ+")("+expression+")", typ, registerType(register)))
}

func readOperands(operands []string, typ string) string {
	var values []string
	for _, o := range operands {
		values = append(values, readOperand(o, typ))
	}
	return strings.Join(values, ", ")
}

// registerAssignmentsCode assigns the elements of the array v to registers.
func registerAssignmentsCode(registers []string, typ string) string {
	var b strings.Builder
	for i, r := range registers {
		b.WriteString(registerAssignmentCode(r, typ, fmt.Sprintf("v[%d]", i)))
	}
	return b.String()
}

// translateConversion changes the type of a value. Between floats and integers it keeps the bits, as registers do.
func translateConversion(value, from, to string) string {
	if (from[0] == 'f') != (to[0] == 'f') {
		return "bits<" + to + ">(" + value + ")"
	}
	return "(" + to + ")" + value
}

func registerType(register string) string {
	return registerTypes[strings.TrimRight(register, "0123456789")]
}
