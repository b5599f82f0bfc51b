/**
 * Rejects a read or a rule that needs the plain value of an attribute of `--redact-hash`. Comparing the value with the
 * stored hashes would give a wrong result, and hashing it would let a reader test guesses. Only deletions hash it.
 */
import { badRequest } from '../../common/errors.ts';
import { primaryAddressKeys } from '../../otlp/address-keys.ts';
import { AttributeNames } from '../../otlp/attribute-names.ts';
import type { RedactionRules } from '../../otlp/redaction/redaction-rules.ts';
import { queueKeys, removePort } from '../../otlp/span-peer.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import type { Expression, Stage, TraceqlQuery } from '../../query/traceql/ast.ts';
import { getAttributeKeys, isHashLike, type ValueCondition } from '../../service/deletion/redacted-values.ts';
import { listMeasuredAttributes, listQueryLiterals, type QueryInputs } from '../alerts/warnings/rule-inputs.ts';

/** Throws `bad-request`, with the attribute in the detail `hashedKey`. */
export function rejectHashedComparisons(
  { traces, measures = [] }: QueryInputs,
  redaction: RedactionRules | null = null,
): void {
  if (redaction === null || redaction.hash.length === 0) return;
  const hashedNames = new AttributeNames(redaction.hash);
  const key = [
    ...listQueryLiterals(traces).flatMap(({ condition }) =>
      'test' in condition && needsPlainValue(condition) ? listComparedKeys(condition) : [],
    ),
    ...measures.filter(({ kind }) => kind !== 'distinct').flatMap(listMeasuredAttributes),
  ].find((name) => hashedNames.has(Buffer.from(name)));
  if (key === undefined) return;
  const name = key.slice(0, 128);
  throw badRequest(
    `--redact-hash stores ${name} as a hash, so its plain value cannot be compared or measured: use the whole hash that a trace shows, test ${name}=*, or group by ${name}`,
    { details: { hashedKey: name } },
  );
}

export function listComparedKeys(condition: ValueCondition): readonly string[] {
  // URLs are often redacted, and most calls have an address without them.
  if (condition.kind === 'to') return primaryAddressKeys;
  if (condition.kind === 'peer')
    return condition.keyword.endsWith('queue')
      ? queueKeys
      : primaryAddressKeys.filter((key) => !queueKeys.includes(key));
  return condition.kind === 'status-message' ? ['otel.status_description'] : (getAttributeKeys(condition) ?? []);
}

/** False if the test has the same result on a hash as on its value, or names the hash. */
export function needsPlainValue({ kind, test }: Exclude<ValueCondition, { kind: 'text' }>): boolean {
  switch (test.kind) {
    case 'exists':
      return false;
    case 'equals':
      // A field is empty if its attribute is absent.
      return (
        !isHashLike(kind === 'peer' ? removePort(test.text) : test.text) && (kind === 'attribute' || test.text !== '')
      );
    case 'prefix':
      return test.text !== '';
    case 'pattern':
      return !isPatternOfHashes(test.pattern);
    default:
      return true;
  }
}

/** Grafana expands a variable to a list such as `(a|b)`, or to `.*` for all values. */
const isPatternOfHashes = (pattern: string): boolean =>
  pattern
    .replaceAll(/\(\?[a-z]*[:)]|[()^$]/g, '')
    .split('|')
    .every((item) => isHashLike(item) || item === '.*' || item === '.+');

/**
 * Returns a test for each attribute whose plain value a TraceQL query or filter needs. The translation of the query does
 * not suffice, because it omits negations, arithmetic and later stages.
 */
export function listTraceqlComparisons(query: Partial<TraceqlQuery> | Expression | null): SpanCondition[] {
  const keys = new Set<string>();
  const addField = (node: Expression | null): void => {
    if (node?.kind === 'attribute') keys.add(node.name);
  };
  const isPlainConstant = (node: Expression): boolean =>
    node.kind === 'constant' && !(typeof node.value === 'string' && isHashLike(node.value));
  for (const pending: unknown[] = [query]; pending.length > 0;) {
    const value = pending.pop();
    if (typeof value !== 'object' || value === null) continue;
    const node = value as TraceqlNode;
    if ('measuredField' in node) addField(node.measuredField);
    else if (node.kind === 'aggregate') addField(node.expression);
    else if (node.kind === 'minus') addField(node.operand);
    else if (node.kind === 'match' && !isPatternOfHashes(node.pattern.source)) addField(node.operand);
    else if ((node.kind === 'compare' || node.kind === 'arithmetic') && 'left' in node) {
      const operands = [node.left, node.right];
      if (!/^!?=$/.test(node.operator) || operands.some(isPlainConstant))
        for (const operand of operands) addField(operand);
    }
    if (node.kind === 'match') pending.push(node.operand);
    else pending.push(...Object.values<unknown>({ ...value }));
  }
  return Array.from(keys, (key) => ({ kind: 'attribute', key, test: { kind: 'equals', text: '0', isString: false } }));
}

type TraceqlNode = Expression | Stage | NonNullable<TraceqlQuery['metric']>;
