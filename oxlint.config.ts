/**
 * The lint rules, all of which are errors. Custom rules are in test/tooling/lint-rules.ts, and lint.test.ts tests each
 * of them.
 */
import { defineConfig } from 'oxlint';

/** Code that also runs in the simulator must get time and randomness from src/platform (rule I1). */
const impureGlobals = [
  'setTimeout',
  'setInterval',
  'setImmediate',
  'clearTimeout',
  'clearInterval',
  'clearImmediate',
  'Date',
  'performance',
  'crypto',
  'process',
  'globalThis',
];

export default defineConfig({
  plugins: ['typescript', 'unicorn', 'oxc', 'import', 'node', 'promise', 'vitest'],
  jsPlugins: ['./test/tooling/lint-rules.ts'],
  // AssemblyScript has types that TypeScript lacks, and its own compiler checks them.
  ignorePatterns: ['src/*/*/wasm/**'],
  options: { typeAware: true, denyWarnings: true, reportUnusedDisableDirectives: 'error' },
  categories: { correctness: 'error', suspicious: 'error' },
  rules: {
    'quorate/import-direction': 'error',

    'typescript/no-floating-promises': 'error',
    'typescript/no-misused-promises': 'error',
    'typescript/await-thenable': 'error',
    'typescript/return-await': 'error',
    'typescript/only-throw-error': 'error',
    'typescript/prefer-promise-reject-errors': ['error', { allowThrowingUnknown: true }],
    'typescript/switch-exhaustiveness-check': ['error', { considerDefaultExhaustiveForUnions: true }],
    'typescript/no-explicit-any': 'error',
    'typescript/no-unsafe-argument': 'error',
    'typescript/no-unsafe-assignment': 'error',
    'typescript/no-unsafe-call': 'error',
    'typescript/no-unsafe-member-access': 'error',
    'typescript/no-unsafe-return': 'error',
    'typescript/no-non-null-assertion': 'error',
    'typescript/consistent-type-imports': 'error',
    'typescript/no-import-type-side-effects': 'error',
    'typescript/ban-ts-comment': 'error',
    // Branded numbers and strings are created by assertion, in the one file that declares them.
    'typescript/no-unsafe-type-assertion': 'off',
    'typescript/no-unsafe-class-instance-assignment': 'off',
    // These reject `return value satisfies never`, `void (await task)` and an early `return` of a void call. The
    // compiler's `noImplicitReturns` finds missing return values.
    'typescript/no-unsafe-never': 'off',
    'typescript/no-meaningless-void-operator': 'off',
    'typescript/consistent-return': 'off',
    'typescript/restrict-plus-operands': 'error',
    'typescript/use-unknown-in-catch-callback-variable': 'error',

    // Spreading IDs and hex strings into characters is safe.
    'typescript/no-misused-spread': 'off',
    'unicorn/consistent-function-scoping': 'off',
    'no-control-regex': 'off',
    'no-new': 'off',
    // Loop conditions may be changed by code that runs during an await.
    'no-unmodified-loop-condition': 'off',
    // Arrays are copied on purpose, to sort them or to iterate while the original changes.
    'unicorn/no-array-sort': 'off',
    'unicorn/no-useless-spread': 'off',
    // These rules conflict with table-driven tests.
    'vitest/no-conditional-tests': 'off',
    'vitest/no-conditional-expect': 'off',
    'vitest/valid-title': 'off',
    'vitest/no-standalone-expect': 'off',
    'vitest/require-to-throw-message': 'off',
    'vitest/valid-expect': ['error', { maxArgs: 2 }],
    'vitest/expect-expect': 'off',
    'promise/always-return': 'off',
    'promise/no-callback-in-promise': 'off',

    eqeqeq: ['error', 'always', { null: 'ignore' }],
    'no-console': 'error',
    'no-var': 'error',
    'prefer-const': 'error',
    'no-param-reassign': 'error',
    'no-self-compare': 'error',
    'no-fallthrough': 'error',
    'import/no-default-export': 'error',
    'import/no-cycle': ['error', { ignoreTypes: false }],
    'quorate/no-dynamic-cycle': 'error',
    'import/no-unassigned-import': ['error', { allow: ['reflect-metadata'] }],
    'unicorn/prefer-node-protocol': 'error',
    'unicorn/filename-case': ['error', { case: 'kebabCase' }],
  },
  overrides: [
    {
      files: ['src/{raft,otlp,store,replication,query,service,api}/**', 'src/recovery/**'],
      rules: {
        'no-restricted-globals': ['error', ...impureGlobals],
        'no-restricted-properties': ['error', { object: 'Math', property: 'random' }],
      },
    },
    // The global `fetch` ignores proxies and the node's certificates. Use `OutboundClient`.
    { files: ['src/api/**'], rules: { 'no-restricted-globals': ['error', ...impureGlobals, 'fetch'] } },
    {
      files: ['ui/**'],
      plugins: ['typescript', 'unicorn', 'oxc', 'import', 'promise', 'react', 'jsx-a11y'],
      rules: {
        'import/no-cycle': ['error', { ignoreTypes: false }],
        // JSX is compiled for Preact's automatic runtime, which needs no import.
        'react/react-in-jsx-scope': 'off',
        // These rules serve the React compiler. Preact's signals and refs are meant to be mutated.
        'react/immutability': 'off',
        'react/purity': 'off',
        'react-hooks/exhaustive-deps': 'off',
        'import/no-unassigned-import': ['error', { allow: ['**/*.css'] }],
        'jsx-a11y/prefer-tag-over-role': 'off',
        // Vite generates the default export of a worker import, and a worker's postMessage takes no target origin.
        'import/default': 'off',
        'unicorn/require-post-message-target-origin': 'off',
      },
    },
    // Whatever outlives the page must end with the session, which storage.ts and router.ts ensure.
    {
      files: ['ui/**'],
      rules: {
        'no-restricted-globals': [
          'error',
          'localStorage',
          'sessionStorage',
          'indexedDB',
          'caches',
          'history',
          'SharedWorker',
        ],
      },
    },
    {
      files: ['ui/{router,settings,stored-settings}.ts', 'ui/manual/**', 'ui/saved/saved.tsx'],
      rules: { 'no-restricted-globals': 'off' },
    },
    // These files also run in browsers, and import only types from read-trace.ts.
    {
      files: ['src/otlp/agents/**', 'src/otlp/span-outcome.ts', 'src/otlp/format-value.ts'],
      rules: { 'no-restricted-globals': ['error', ...impureGlobals, 'Buffer'] },
    },
    // Asymmetric matchers are typed as any.
    { files: ['test/**'], rules: { 'typescript/no-unsafe-assignment': 'off', 'typescript/unbound-method': 'off' } },
    { files: ['src/raft/**'], rules: { 'quorate/pure-core': 'error' } },
    { files: ['src/**', 'ui/**'], rules: { 'quorate/no-format-level-check': 'error' } },
    // The Raft core and its driver, the upgrade, and the readers of the records that store a level.
    {
      files: [
        'src/raft/**',
        'src/replication/replica/replica.ts',
        'src/replication/upgrade/**',
        'src/store/log/{base-record,hard-state}.ts',
      ],
      rules: { 'quorate/no-format-level-check': 'off' },
    },
    {
      files: ['src/{query,api}/**', 'src/service/*.ts', 'src/service/{views,archive}/*.ts', 'src/service/changes/**'],
      rules: { 'quorate/no-raw-log': 'error' },
    },
    {
      files: ['src/cli/**', 'packaging/**', 'bench/**', 'demo/**', 'test/**'],
      rules: { 'no-console': 'off' },
    },
    {
      files: ['*.config.ts', 'ui/vite.config.ts', 'test/tooling/lint-rules.ts', 'test/tooling/*-reporter.ts'],
      rules: { 'import/no-default-export': 'off' },
    },
  ],
});
