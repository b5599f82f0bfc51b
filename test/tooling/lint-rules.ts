/**
 * Project-specific lint rules, as an oxlint plugin (see oxlint.config.ts).
 *
 * - `import-direction` enforces the layering in layering.ts.
 * - `pure-core` keeps the Raft core synchronous, so that each test of it is a list of inputs.
 * - `no-raw-log` makes code that serves clients read the log through `ShownLog`, because the stored log still contains the spans of
 *   recently deleted traces.
 */
import { relative, sep } from 'node:path';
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
  readonly init?: Node | null;
  readonly parent?: Node;
  readonly typeAnnotation?: Node | null;
  readonly typeName?: Node;
  readonly source?: { readonly value?: unknown } | null;
}
interface Context {
  readonly filename: string;
  readonly cwd: string;
  report(problem: { readonly node: Node; readonly message: string }): void;
}

const importDirection = {
  create(context: Context) {
    const from = relative(context.cwd, context.filename).split(sep).join('/');
    const check = (node: Node): void => {
      const specifier = node.source?.value;
      if (typeof specifier !== 'string') return;
      const message = checkImport(from, specifier);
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

const pureCore = {
  create(context: Context) {
    const refuse = (node: Node): void =>
      context.report({
        node,
        message: 'The Raft core is synchronous: return results through ready() instead of awaiting.',
      });
    const refuseAsync = (node: Node): void => {
      if (node.async === true) refuse(node);
    };
    return {
      AwaitExpression: refuse,
      ForOfStatement: (node: Node & { readonly await?: boolean }): void => {
        if (node.await === true) refuse(node);
      },
      FunctionDeclaration: refuseAsync,
      FunctionExpression: refuseAsync,
      ArrowFunctionExpression: refuseAsync,
      Identifier: (node: Node): void => {
        if (node.name === 'Promise') refuse(node);
      },
    };
  },
};

/** Matches `parts` and `anything.parts`. */
const isNodeParts = (node?: Node | null): boolean => (node?.property ?? node)?.name === 'parts';

/** The stored log is reached through `NodeParts.entries` without an import, so `import-direction` cannot enforce this. */
const noRawLog = {
  create(context: Context) {
    const message = 'The stored log can contain deleted traces: read it through ShownLog instead of parts.entries.';
    return {
      MemberExpression: (node: Node): void => {
        if (node.property?.name === 'entries' && isNodeParts(node.object)) context.report({ node, message });
      },
      ObjectPattern: (node: Node): void => {
        const isParts =
          isNodeParts(node.parent?.init) || node.typeAnnotation?.typeAnnotation?.typeName?.name === 'NodeParts';
        const hasEntries = node.properties?.some(({ key }) => key?.name === 'entries') === true;
        if (isParts && hasEntries) context.report({ node, message });
      },
    };
  },
};

// oxlint wants a plugin as a default export.
export default {
  meta: { name: 'quorate' },
  rules: { 'import-direction': importDirection, 'pure-core': pureCore, 'no-raw-log': noRawLog },
};
