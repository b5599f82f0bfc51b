/**
 * Project-specific lint rules, as an oxlint plugin (see oxlint.config.ts).
 *
 * - `import-direction` enforces the layering in layering.ts.
 * - `no-dynamic-cycle` complements `import/no-cycle`, which does not follow `import()`.
 * - `pure-core` keeps the Raft core synchronous, so that each test of it is a list of inputs.
 * - `no-raw-log` requires request handlers to read the log through `FilteredLog`, because the stored log still contains
 *   the spans of recently deleted traces.
 * - `no-format-level-check` keeps code for older format levels from returning. Nothing runs below the upgrade barrier.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, relative, resolve, sep } from 'node:path';
import { checkImport } from './layering.ts';

/** The parts of an ESTree node and a lint context that these rules read. */
interface Node {
  readonly type: string;
  readonly name?: string;
  readonly async?: boolean;
  readonly object?: Node;
  readonly property?: Node;
  readonly key?: Node;
  readonly properties?: readonly Node[];
  readonly operator?: string;
  readonly left?: Node;
  readonly right?: Node;
  readonly callee?: Node;
  readonly expression?: Node;
  readonly discriminant?: Node;
  readonly value?: unknown;
  readonly init?: Node | null;
  readonly parent?: Node;
  readonly typeAnnotation?: Node | null;
  readonly typeName?: Node;
  readonly source?: { readonly value?: unknown } | null;
}
interface LintContext {
  readonly filename: string;
  readonly cwd: string;
  report(problem: { readonly node: Node; readonly message: string }): void;
}

const importDirection = {
  create(context: LintContext) {
    const importingFile = relative(context.cwd, context.filename).split(sep).join('/');
    const check = (node: Node): void => {
      const specifier = node.source?.value;
      if (typeof specifier !== 'string') return;
      const message = checkImport(importingFile, specifier);
      if (message !== undefined) context.report({ node, message });
    };
    return {
      ImportDeclaration: check,
      ExportNamedDeclaration: check,
      ExportAllDeclaration: check,
      ImportExpression: check,
      TSImportType: check,
    };
  },
};

/** Returns the TypeScript files that `file` imports by a relative path: statically, dynamically or for types only. */
function readImports(file: string): string[] {
  if (!existsSync(file)) return [];
  const matches = readFileSync(file, 'utf8').matchAll(/\b(?:from |import |import\(\s*)'(\.[^']*\.tsx?)'/g);
  return Array.from(matches, ([, specifier = '']) => resolve(dirname(file), specifier));
}

/** Returns a shortest chain of imports from `start` to `goal`, both included, or null if there is none. */
function findImportChain(start: string, goal: string): string[] | null {
  // Breadth-first search: iterating over a Map also visits the entries that are added meanwhile.
  const chains = new Map([[start, [start]]]);
  for (const [file, chain] of chains) {
    if (file === goal) return chain;
    for (const next of readImports(file)) if (!chains.has(next)) chains.set(next, [...chain, next]);
  }
  return null;
}

/**
 * Every cycle that `import/no-cycle` misses contains an `import()`, so it is enough to search from each dynamic import.
 */
const noDynamicCycle = {
  create(context: LintContext) {
    const check = (node: Node): void => {
      const specifier = node.source?.value;
      if (typeof specifier !== 'string' || !specifier.startsWith('.')) return;
      const chain = findImportChain(resolve(dirname(context.filename), specifier), context.filename);
      if (chain === null) return;
      const files = [context.filename, ...chain].map((file) => relative(context.cwd, file));
      context.report({ node, message: `Import cycle: ${files.join(' -> ')}. Move the shared code into another file.` });
    };
    return { ImportExpression: check, TSImportType: check };
  },
};

const pureCore = {
  create(context: LintContext) {
    const report = (node: Node): void =>
      context.report({
        node,
        message: 'The Raft core is synchronous: return results through ready() instead of awaiting.',
      });
    const reportIfAsync = (node: Node): void => {
      if (node.async === true) report(node);
    };
    return {
      AwaitExpression: report,
      ForOfStatement: (node: Node & { readonly await?: boolean }): void => {
        if (node.await === true) report(node);
      },
      FunctionDeclaration: reportIfAsync,
      FunctionExpression: reportIfAsync,
      ArrowFunctionExpression: reportIfAsync,
      Identifier: (node: Node): void => {
        if (node.name === 'Promise') report(node);
      },
    };
  },
};

/** Matches a variable or property named `context` or `nodeContext`. */
const isNodeContext = (node?: Node | null): boolean =>
  ['context', 'nodeContext'].includes((node?.property ?? node)?.name ?? '');

/** Forbids `NodeContext.logReader`. Using it needs no import, so `import-direction` cannot catch it. */
const noRawLog = {
  create(context: LintContext) {
    const message =
      'The stored log can contain deleted traces: read it through FilteredLog instead of context.logReader.';
    return {
      MemberExpression: (node: Node): void => {
        if (node.property?.name === 'logReader' && isNodeContext(node.object)) context.report({ node, message });
      },
      ObjectPattern: (node: Node): void => {
        const isContext =
          isNodeContext(node.parent?.init) || node.typeAnnotation?.typeAnnotation?.typeName?.name === 'NodeContext';
        const hasLogReader = node.properties?.some(({ key }) => key?.name === 'logReader') === true;
        if (isContext && hasLogReader) context.report({ node, message });
      },
    };
  },
};

/** The features of format level 17, which must wait while a member runs 1.2.0 or has `--max-format-level 16`. */
const currentLevelGates: ReadonlySet<string> = new Set([
  'minFormatLevelForEdgeTables',
  'minFormatLevelForIndexing',
  'minFormatLevelForSplitRollups',
]);

/** Returns the name of the variable, property or function from which an expression takes its value. */
function getValueName(node?: Node): string {
  if (node === undefined) return '';
  if (node.type === 'LogicalExpression') return getValueName(node.left);
  if (node.type === 'MemberExpression' && /^(oldest|newest)$/.test(node.property?.name ?? ''))
    return getValueName(node.object);
  return node.name ?? getValueName(node.property ?? node.callee ?? node.expression);
}

const isFormatLevel = (node?: Node): boolean => /formatLevel|^formats$/i.test(getValueName(node));

const noFormatLevelCheck = {
  create(context: LintContext) {
    const message =
      'Nothing runs below format level 16, so compare levels only in src/replication/upgrade. See src/replication/README.md.';
    const isFixedLevel = (node?: Node): boolean =>
      typeof node?.value === 'number' || /^min\w*FormatLevel/.test(getValueName(node));
    return {
      BinaryExpression: (node: Node): void => {
        const operands = [node.left, node.right];
        if (!operands.some(isFormatLevel)) return;
        if (operands.some((operand) => currentLevelGates.has(getValueName(operand)))) return;
        const isOrdering = ['<', '<=', '>', '>='].includes(node.operator ?? '');
        // Other tests for equality only detect a change of the level, or its absence.
        const isMatch = ['==', '===', '!=', '!=='].includes(node.operator ?? '') && operands.some(isFixedLevel);
        if (isOrdering || isMatch) context.report({ node, message });
      },
      SwitchStatement: (node: Node): void => {
        if (isFormatLevel(node.discriminant)) context.report({ node, message });
      },
    };
  },
};

// oxlint requires a plugin to be the default export.
export default {
  meta: { name: 'quorate' },
  rules: {
    'import-direction': importDirection,
    'no-dynamic-cycle': noDynamicCycle,
    'pure-core': pureCore,
    'no-raw-log': noRawLog,
    'no-format-level-check': noFormatLevelCheck,
  },
};
