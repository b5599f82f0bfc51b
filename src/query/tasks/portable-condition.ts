/**
 * Converts a condition to plain data for a worker, and back. The nodes are listed in postfix order, because a chain of
 * thousands of operators is too deep to clone as a tree.
 *
 * A worker cannot call an arbitrary closure. A condition that has one is *inexact*: the worker's selector reports
 * `maybe` wherever the closure matters, and the main thread tests those spans.
 */
import { createBugError } from '../../common/errors.ts';
import { type LeafCondition, passesAlways, type SpanCondition } from '../language/query.ts';
import { everyRecord } from '../language/record-condition.ts';
import { compileAnchoredPattern } from '../traceql/anchored-pattern.ts';
import type { AnchoredPattern, Expression } from '../traceql/ast.ts';
import { compileResidualPredicate, findResidualExpression } from '../traceql/translate.ts';

type Operator<Kind> = Omit<Extract<SpanCondition, { kind: Kind }>, 'operands' | 'passes' | 'records'>;

type PortableNode =
  | { readonly kind: 'leaf'; readonly leaf: LeafCondition; readonly hasPrefixLimit: boolean }
  | { readonly kind: 'and' | 'or'; readonly operandCount: number }
  | Operator<'not'>
  /** `expression` is null if the predicate always passes. Its patterns have only their source. */
  | (Operator<'predicate'> & { readonly expression: Expression | null; readonly hasRecords: boolean })
  | { readonly kind: 'every-record' | 'closure' };

export interface PortableCondition {
  readonly nodes: readonly PortableNode[];
  readonly isExact: boolean;
}

const maxExpressionDepth = 200;

export function toPortableCondition(root: SpanCondition): PortableCondition {
  const nodes: PortableNode[] = [];
  const stack = [root];
  for (let condition = stack.pop(); condition !== undefined; condition = stack.pop()) {
    const [node, operands] = splitCondition(condition);
    nodes.push(node);
    for (const operand of operands) stack.push(operand);
  }
  const isExact = !nodes.some((node) => node.kind === 'closure' || (node.kind === 'leaf' && node.hasPrefixLimit));
  return { nodes: nodes.toReversed(), isExact };
}

function splitCondition(condition: SpanCondition): [PortableNode, readonly SpanCondition[]] {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return [{ kind: condition.kind, operandCount: condition.operands.length }, condition.operands];
    case 'not': {
      const { operands, ...node } = condition;
      return [node, [operands]];
    }
    case 'predicate': {
      if (condition === everyRecord) return [{ kind: 'every-record' }, []];
      const { operands, passes, records, ...node } = condition;
      const original = findResidualExpression(passes);
      const expression = original && mapPatterns(original, ({ source }) => ({ source }) as AnchoredPattern);
      if (expression === null && passes !== passesAlways) return [{ kind: 'closure' }, [operands]];
      return [{ ...node, expression, hasRecords: records !== undefined }, [operands, records ?? []].flat()];
    }
    default: {
      if (!('test' in condition) || condition.test.kind !== 'pattern')
        return [{ kind: 'leaf', leaf: condition, hasPrefixLimit: false }, []];
      const { prefixLimit, ...test } = condition.test;
      return [{ kind: 'leaf', leaf: { ...condition, test }, hasPrefixLimit: prefixLimit !== undefined }, []];
    }
  }
}

/** If the condition is inexact, the result is valid only for `compileSelector`. */
export function fromPortableCondition({ nodes }: PortableCondition): SpanCondition {
  const stack: SpanCondition[] = [];
  for (const node of nodes) stack.push(restoreNode(node, stack));
  return stack[0] as SpanCondition;
}

function rejectClosureCall(): never {
  throw createBugError('a worker evaluated a condition that only the main thread can evaluate');
}

/** Removes the node's operands from the stack. */
function restoreNode(node: PortableNode, stack: SpanCondition[]): SpanCondition {
  const pop = (): SpanCondition => stack.pop() as SpanCondition;
  switch (node.kind) {
    case 'and':
    case 'or':
      return { kind: node.kind, operands: stack.splice(stack.length - node.operandCount) };
    case 'not':
      return { ...node, operands: pop() };
    case 'every-record':
      return everyRecord;
    case 'closure':
      return { kind: 'predicate', operands: pop(), passes: rejectClosureCall };
    case 'predicate': {
      const { expression, hasRecords, requiredSubstring = null, ...fields } = node;
      const restored = expression && mapPatterns(expression, ({ source }) => compileAnchoredPattern(source));
      return {
        ...fields,
        records: hasRecords ? pop() : undefined,
        operands: pop(),
        requiredSubstring: requiredSubstring && Buffer.from(requiredSubstring),
        passes: restored === null ? passesAlways : compileResidualPredicate(restored),
      };
    }
    default: {
      const { leaf, hasPrefixLimit } = node;
      if (!hasPrefixLimit || !('test' in leaf) || leaf.test.kind !== 'pattern') return leaf;
      return { ...leaf, test: { ...leaf.test, prefixLimit: { workFactor: 1, onUndecided: rejectClosureCall } } };
    }
  }
}

/** Returns null if the expression is too deep to clone. */
function mapPatterns(
  node: Expression,
  map: (pattern: AnchoredPattern) => AnchoredPattern,
  depth = 0,
): Expression | null {
  if (depth > maxExpressionDepth) return null;
  if ('left' in node) {
    const [left, right] = [mapPatterns(node.left, map, depth + 1), mapPatterns(node.right, map, depth + 1)];
    return left && right && { ...node, left, right };
  }
  if (!('operand' in node)) return node;
  const operand = mapPatterns(node.operand, map, depth + 1);
  return operand && (node.kind === 'match' ? { ...node, operand, pattern: map(node.pattern) } : { ...node, operand });
}
