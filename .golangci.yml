# The golangci-lint configuration for .ci/run. These linters find bugs rather than style issues: gofmt checks formatting, and internal/dev/lint
# checks this repository's own rules. Each exception states its reason.
version: "2"

run:
  timeout: 10m

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - asasalint     # a []any passed as one any
    - bidichk       # invisible characters that change how the code is displayed
    - bodyclose     # HTTP bodies left open
    - copyloopvar   # loop variable copies, unnecessary since Go 1.22
    - durationcheck # duration × duration
    - errname       # ErrX for values, XError for types
    - errorlint     # type assertions on wrapped errors
    - fatcontext    # contexts nested in loops
    - makezero      # append to a slice made with a length
    - misspell
    - nolintlint    # a nolint directive must name its linter and give a reason
    - nosprintfhostport
    - reassign      # assignments to another package's variables
    - sloglint      # odd or mixed key-value pairs
    - unconvert     # conversions that do nothing
    - usetesting    # prefer t.TempDir and similar helpers in tests
  settings:
    errcheck:
      exclude-functions:
        - (*github.com/tidemill/tidemill/internal/dev/sim.World).fail # it records the first failure itself
        - (*github.com/tidemill/tidemill/internal/net/cluster.transport).Shutdown # called while another error is being returned
    errorlint:
      # io.EOF is compared with == where a reader's own contract returns it unwrapped.
      comparison: false
      # Lower-level errors are deliberately formatted as text where callers must not match them.
      errorf: false
    govet:
      enable: [nilness, unusedwrite, sortslice, waitgroup]
    misspell:
      ignore-rules: [clas, modle] # misspelt on purpose, in tests of "did you mean"
    nolintlint:
      require-explanation: true
      require-specific: true
    usetesting:
      os-mkdir-temp: false # some folders must be created next to their destination, so that they can be renamed
    staticcheck:
      checks:
        - all
        - -ST1000 # package comments: internal/dev/lint checks them
        - -ST1003 # names such as GradW follow the notation of their formula
        - -ST1016 # one name per receiver: value and pointer helpers differ on purpose
        - -ST1020 # a doc comment need not begin with the declared name
        - -ST1021
        - -ST1022
        - -ST1023 # an explicit type shows the reader which type is meant
        - -QF1001 # De Morgan: !(x > 0) is not x <= 0 where x may be NaN
        - -QF1011
        - -QF1008 # naming an embedded field shows where a member comes from
  exclusions:
    generated: strict
    presets:
      - std-error-handling # Close and Flush after only reading; Print to a terminal
    rules:
      - path: _test\.go
        linters: [errcheck] # tests check the errors that matter to them, and cleanup may fail
      - source: '<-(done|\w+\.done)\b'
        linters: [errcheck] # waiting for a goroutine that is being stopped
      - source: '\bh\.Write(String)?\('
        linters: [errcheck] # h is a hash, whose writes never fail
      - source: '\b(Stop|Shutdown|unlockDir|in\.close)\('
        linters: [errcheck] # releasing a resource during shutdown or cleanup
      - path: _unix\.go
        linters: [unconvert] # the field types of system calls differ between operating systems

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
