/**
 * Checks that each lint rule rejects what it should. One oxlint run covers a temporary tree with a copy of the real
 * configuration and one file per case. The import rules are tested as a table in layering.test.ts.
 */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

interface Case {
  readonly file: string;
  readonly code: string;
  /** The rule that rejects the file. Absent if the file is valid. */
  readonly rule?: string;
}

const reexport = (specifier: string): string => `export * from '${specifier}';
`;
const checkLevel = (condition: string): string => `interface Status {
  readonly level: number;
  readonly formatLevel: number;
  readonly formats: { readonly newest: number };
  readonly peer?: Status;
  getFormatLevel(): number;
}
export const check = (x: Status): boolean => ${condition};
`;
const directionRule = 'quorate(import-direction)';
const globalsRule = 'eslint(no-restricted-globals)';
const pureCoreRule = 'quorate(pure-core)';

const cases: Readonly<Record<string, Case>> = {
  'the Raft core imports another folder': {
    file: 'src/raft/a.ts',
    code: reexport('../common/limits.ts'),
    rule: directionRule,
  },
  'the Raft core imports a Node module': {
    file: 'src/raft/c.ts',
    code: reexport('node:assert'),
    rule: directionRule,
  },
  'the Raft core imports a type': {
    file: 'src/raft/d.ts',
    code: "import type { Clock } from '../platform/clock.ts';\nexport type Other = Clock;\n",
    rule: directionRule,
  },
  'the Raft core has an async function': {
    file: 'src/raft/f.ts',
    code: 'export async function f(x: () => void) {\n  x();\n}\n',
    rule: pureCoreRule,
  },
  'the Raft core creates a promise': {
    file: 'src/raft/g.ts',
    code: 'export const f = () => Promise.resolve(1);\n',
    rule: pureCoreRule,
  },
  'the Raft core imports one of its own files': { file: 'src/raft/good.ts', code: reexport('./a.ts') },

  'the store imports node:fs dynamically': {
    file: 'src/store/late.ts',
    code: "export const late = import('node:fs');\n",
    rule: directionRule,
  },
  'code that is shared with the UI uses Buffer': {
    file: 'src/otlp/agents/buffer.ts',
    code: 'export const x = Buffer.alloc(1);\n',
    rule: globalsRule,
  },

  ...Object.fromEntries(
    Object.entries({
      setTimeout: 'setTimeout(() => undefined, 1)',
      setInterval: 'setInterval(() => undefined, 1)',
      setImmediate: 'setImmediate(() => undefined)',
      'Date.now': 'Date.now()',
      'new Date': 'new Date()',
      'performance.now': 'performance.now()',
      'process.hrtime': 'process.hrtime.bigint()',
      'crypto.randomUUID': 'crypto.randomUUID()',
      globalThis: 'globalThis',
    }).flatMap(([name, code], index) =>
      ['raft', 'store/log', 'replication/replica', 'query', 'service', 'recovery', 'otlp'].map((folder) => [
        `${folder} calls ${name}`,
        { file: `src/${folder}/global-${index}.ts`, code: `export const x = ${code};\n`, rule: globalsRule },
      ]),
    ),
  ),
  'raft calls Math.random': {
    file: 'src/raft/chance.ts',
    code: 'export const x = Math.random();\n',
    rule: 'eslint(no-restricted-properties)',
  },
  'the real platform calls setTimeout': {
    file: 'src/platform/real/good.ts',
    code: 'export const x = setTimeout(() => undefined, 1);\n',
  },

  ...Object.fromEntries(
    [
      'x.formatLevel >= 11',
      '9 > (x.peer?.formatLevel ?? 0)',
      'x.formats.newest < x.level',
      'x.getFormatLevel() === 15',
    ].map((condition, index) => [
      `the archive checks ${condition}`,
      { file: `src/archive/gate-${index}.ts`, code: checkLevel(condition), rule: 'quorate(no-format-level-check)' },
    ]),
  ),
  'the upgrade checks a format level': {
    file: 'src/replication/upgrade/gate.ts',
    code: checkLevel('x.formatLevel >= 11'),
  },
  'the archive checks for a feature of the newest level': {
    file: 'src/archive/newest.ts',
    code: `const minFormatLevelForIndexing = 17;\n${checkLevel('x.formatLevel >= minFormatLevelForIndexing')}`,
  },
  'the archive detects a change of the format level': {
    file: 'src/archive/changed.ts',
    code: checkLevel('x.formatLevel !== x.level'),
  },

  'a promise is left floating': {
    file: 'src/node.ts',
    code: 'export function f(work: () => Promise<void>): void {\n  work();\n}\n',
    rule: 'typescript(no-floating-promises)',
  },
  'a promise is used as a condition': {
    file: 'src/api/misused.ts',
    code: 'export const f = (x: () => Promise<boolean>): number => (x() ? 1 : 2);\n',
    rule: 'typescript(no-misused-promises)',
  },
  'a non-promise is awaited': {
    file: 'src/api/thenable.ts',
    code: 'export async function f(x: number): Promise<number> {\n  return await x;\n}\n',
    rule: 'typescript(await-thenable)',
  },
  'a switch omits a case': {
    file: 'src/api/switch.ts',
    code: "export function f(x: 'a' | 'b'): number {\n  switch (x) {\n    case 'a':\n      return 1;\n  }\n  return 2;\n}\n",
    rule: 'typescript(switch-exhaustiveness-check)',
  },
  any: { file: 'src/api/any.ts', code: 'export const x = (y: any): void => y;\n', rule: 'typescript(no-explicit-any)' },
  'a non-null assertion': {
    file: 'src/api/assert.ts',
    code: 'export const x = (y: string | null): string => y!;\n',
    rule: 'typescript(no-non-null-assertion)',
  },
  'a type imported as a value': {
    file: 'src/api/value.ts',
    code: "import { Clock } from '../platform/clock.ts';\nexport type Other = Clock;\n",
    rule: 'typescript(consistent-type-imports)',
  },
  ...Object.fromEntries(
    [
      ['hen', 'egg'],
      ['egg', 'hen'],
    ].map(([importer, imported]) => [
      `${importer} and ${imported} import types from each other`,
      {
        file: `src/api/${importer}.ts`,
        code: `import type { ${imported} } from './${imported}.ts';\nexport type ${importer} = readonly ${imported}[];\n`,
        rule: 'import(no-cycle)',
      },
    ]),
  ),
  'a UI component imports a file that imports it': {
    file: 'ui/static-a.tsx',
    code: reexport('./static-b.ts'),
    rule: 'import(no-cycle)',
  },
  'a UI file imports a component that imports it': {
    file: 'ui/static-b.ts',
    code: reexport('./static-a.tsx'),
    rule: 'import(no-cycle)',
  },
  'a UI component lazily loads a file that imports it indirectly': {
    file: 'ui/lazy-a.tsx',
    code: "export type A = string;\nexport const load = () => import('./lazy-b.tsx');\n",
    rule: 'quorate(no-dynamic-cycle)',
  },
  'a static import in a dynamic cycle, which is reported at the import()': {
    file: 'ui/lazy-b.tsx',
    code: reexport('./lazy-c.ts'),
  },
  'a type import in a dynamic cycle, which is reported at the import()': {
    file: 'ui/lazy-c.ts',
    code: "import type { A } from './lazy-a.tsx';\nexport type C = readonly A[];\n",
  },
  'a UI component lazily loads a file that does not import it': {
    file: 'ui/lazy-good.tsx',
    code: "export const load = () => import('./lazy-b.tsx');\n",
  },
  'loose equality': {
    file: 'src/api/equal.ts',
    code: 'export const f = (x: number): boolean => x == 1;\n',
    rule: 'eslint(eqeqeq)',
  },
  'console outside the command line': {
    file: 'src/api/console.ts',
    code: "console.log('x');\n",
    rule: 'eslint(no-console)',
  },
  'console in a command': { file: 'src/cli/good.ts', code: "console.log('x');\n" },
  'a search reads the stored log': {
    file: 'src/query/raw-member.ts',
    code: 'export const read = (node: Node) => node.context.logReader.read(1);\n',
    rule: 'quorate(no-raw-log)',
  },
  'a lookup destructures the stored log': {
    file: 'src/service/raw-variable.ts',
    code: 'export const { log, logReader } = node.context;\n',
    rule: 'quorate(no-raw-log)',
  },
  'a route takes the stored log as a parameter': {
    file: 'src/api/raw-parameter.ts',
    code: 'export const read = ({ logReader }: NodeContext) => logReader;\n',
    rule: 'quorate(no-raw-log)',
  },
  'a default export': { file: 'src/api/default.ts', code: 'export default 1;\n', rule: 'import(no-default-export)' },
};

/** Diagnostic codes by file. */
const codesByFile = new Map<string, string[]>();
let tree = '';

beforeAll(async () => {
  tree = mkdtempSync(join(tmpdir(), 'quorate-lint-'));
  symlinkSync(join(import.meta.dirname, '../../node_modules'), join(tree, 'node_modules'));
  for (const path of [
    'oxlint.config.ts',
    'tsconfig.json',
    'test/tooling/lint-rules.ts',
    'test/tooling/layering.ts',
    'src/platform/clock.ts',
  ]) {
    mkdirSync(dirname(join(tree, path)), { recursive: true });
    cpSync(join(import.meta.dirname, '../..', path), join(tree, path));
  }
  for (const { file, code } of Object.values(cases)) {
    mkdirSync(dirname(join(tree, file)), { recursive: true });
    writeFileSync(join(tree, file), code);
  }
  const oxlint = join(import.meta.dirname, '../../node_modules/oxlint/bin/oxlint');
  const output = await new Promise<string>((resolve) => {
    execFile(process.execPath, [oxlint, '--format=json', 'src', 'ui'], { cwd: tree }, (_error, stdout) =>
      resolve(stdout),
    );
  });
  const { diagnostics } = JSON.parse(output) as { diagnostics: { filename: string; code: string }[] };
  for (const { filename, code } of diagnostics) codesByFile.set(filename, [...(codesByFile.get(filename) ?? []), code]);
});

afterAll(() => rmSync(tree, { recursive: true, force: true }));

describe('the linter', () => {
  for (const [name, { file, rule }] of Object.entries(cases)) {
    const title = rule === undefined ? `allows: ${name}` : `rejects: ${name}`;
    it(title, () =>
      expect(codesByFile.get(file) ?? []).toEqual(rule === undefined ? [] : expect.arrayContaining([rule])),
    );
  }
});
