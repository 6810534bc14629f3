# golangci-lint, as .ci/run runs it. The set is what finds mistakes, not taste: formatting is
# gofmt's, and the rules of this repository are internal/lint's. Each exception has its reason.
version: "2"

run:
  timeout: 10m

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - asasalint     # a []any passed as one any
    - bidichk       # invisible characters that change what is read
    - bodyclose     # HTTP bodies left open
    - copyloopvar   # copies that Go 1.22 made useless
    - durationcheck # duration × duration
    - errname       # ErrX for values, XError for types
    - errorlint     # type assertions on wrapped errors
    - fatcontext    # contexts nested in loops
    - makezero      # append to a slice made with a length
    - misspell
    - nolintlint    # exceptions in the code name their linter and their reason
    - nosprintfhostport
    - reassign      # other packages' variables written
    - sloglint      # odd or mixed key-value pairs
    - unconvert     # conversions that do nothing
    - usetesting    # t.TempDir and its kind
  settings:
    errcheck:
      exclude-functions:
        - (*github.com/tidemill/tidemill/internal/sim.World).fail # keeps the first failure itself
        - (*github.com/tidemill/tidemill/internal/cluster.transport).Shutdown # on the way out with another error
    errorlint:
      # io.EOF is compared with == where a reader's own contract returns it unwrapped.
      comparison: false
      # Errors of lower layers become text on purpose where callers must not test for them.
      errorf: false
    govet:
      enable: [nilness, unusedwrite, sortslice, waitgroup]
    misspell:
      ignore-rules: [clas, modle] # misspelt on purpose, in tests of "did you mean"
    nolintlint:
      require-explanation: true
      require-specific: true
    usetesting:
      os-mkdir-temp: false # a folder that has to lie beside another one, to be renamed
    staticcheck:
      checks:
        - all
        - -ST1000 # package comments: internal/lint asks for them
        - -ST1003 # names such as GradW follow the formula they stand for
        - -ST1016 # one name per receiver: value and pointer helpers differ on purpose
        - -ST1020 # the form of comments: a contract need not begin with the name
        - -ST1021
        - -ST1022
        - -ST1023 # a type written out says which one is meant
        - -QF1001 # De Morgan: !(x > 0) is not x <= 0 where x may be NaN
        - -QF1011
        - -QF1008 # an embedded field named says where a member comes from
  exclusions:
    generated: strict
    presets:
      - std-error-handling # Close and Flush of what was only read; Print to a terminal
    rules:
      - path: _test\.go
        linters: [errcheck] # a test fails by what it looks at; cleaning up may fail
      - source: '<-(done|\w+\.done)\b'
        linters: [errcheck] # waiting for a goroutine that was told to stop
      - source: '\bh\.Write(String)?\('
        linters: [errcheck] # h is a hash, which takes everything
      - source: '\b(Stop|Shutdown|unlockDir|in\.close)\('
        linters: [errcheck] # letting go of something on the way out
      - path: deprecated\.go
        text: SA1019 # released names refer to each other
        linters: [staticcheck]
      - path: _unix\.go
        linters: [unconvert] # fields of system calls have other types on other systems

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
