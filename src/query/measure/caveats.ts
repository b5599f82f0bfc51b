/**
 * Caveats are the reasons why the true value of a measure cannot be known, although all matching spans were read. Tables
 * collect them as strings, which workers send to the main thread and cells to gateways, so they are a wire format.
 */
import { badRequest, QuorateError } from '../../common/errors.ts';
import { formatMeasure, type SpanMeasure } from '../../common/measures.ts';
import { listMapNames } from '../../otlp/map-entries.ts';
import { readRedactionStamp } from '../../otlp/provenance.ts';
import {
  factKinds,
  listCoveringRuleFacts,
  listEffectFacts,
  matchesStamp,
} from '../../otlp/redaction/redaction-stamp.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { foreignRootWarning } from '../join/root-values.ts';
import { describeSharedSpanId } from '../records/joined-records.ts';
import { formatGroupKey, getRootKey, type GroupKey, listKeyAttributes, parseGroupKey } from '../language/group-key.ts';

export const caveats = {
  /** A cell of release 1.2.0 has counted several versions of a span. */
  differingCopies: 'differing-copies',
  unpricedCalls: 'unpriced-calls',
  /** A span would be in too many groups, or their keys would be too long. It is in none. */
  oversizedSpans: 'oversized-spans',
  /** Only in a hash partition of the groups, whose rows do not show this: a span is in no group, or in several. */
  ungroupedSpans: 'ungrouped-spans',
  overlappingGroups: 'overlapping-groups',
  /** A key was read from a root span in another tenant than that of the measured span. */
  foreignRoots: 'foreign-roots',
} as const;

/** Amounts of the operand are in an array of maps, and cannot be paired with the keys and conditions of their elements. */
export const toMapArrayCaveat = (operand: string): string => `map-array ${JSON.stringify(operand)}`;

/** Several amounts of the operand share several values of a key, and nothing shows which belong together. */
export const toParallelListCaveat = (operand: string): string => `parallel-lists ${JSON.stringify(operand)}`;

const toRootOperandCaveat = (operand: string): string => `root-operand ${JSON.stringify(operand)}`;

/**
 * Finds the numeric measures that were probably meant to read the root span, which only keys can. They cannot be
 * rejected, because an attribute can have such a name. `totals` has the value of each measure for at least one span.
 */
export const listRootOperandCaveats = (measures: readonly SpanMeasure[], totals: readonly unknown[]): string[] =>
  measures.flatMap((measure, position) =>
    'operand' in measure && totals[position] === null && getRootKey(parseGroupKey(measure.operand)) !== null
      ? toRootOperandCaveat(measure.operand)
      : [],
  );

const omittedRecordsPrefix = 'omitted-records ';
/** So many spans of the trace share an ID that some did not get its log records. */
export const toOmittedRecordsCaveat = (traceId: string): string => omittedRecordsPrefix + traceId;

const keyFactPattern = new RegExp(`${factKinds.hashKey}[\\da-f]*`);
const toHashPrefix = (key: GroupKey): string => `hash ${JSON.stringify(formatGroupKey(key))} `;

/**
 * Returns a function that describes how the spans of a scope store a key: in plain text, or hashed with a certain hash
 * key. One such description is harmless. With two, equal values may look different.
 */
export function createHashDescriber(key: GroupKey, storedKey = key): (scope: BlockScope) => string {
  const names = listKeyAttributes(storedKey).flatMap((name) => [name, ...listMapNames(name)]);
  const isHashed = { facts: [...listCoveringRuleFacts('hashRule', names), ...listEffectFacts('hashedPart', names)] };
  const [prefix, descriptions] = [toHashPrefix(key), new WeakMap<BlockScope, string>()];
  return (scope) => {
    let description = descriptions.get(scope);
    if (description !== undefined) return description;
    const stamp = readRedactionStamp(scope);
    description = prefix + (matchesStamp(stamp, isHashed) ? (keyFactPattern.exec(stamp)?.[0] ?? 'unknown') : 'plain');
    descriptions.set(scope, description);
    return description;
  };
}

export interface CaveatWarning {
  readonly message: string;
  readonly affects: (measure: SpanMeasure) => boolean;
}

/** Throws if a caveat makes the result wrong. */
export function rejectWrongResults(found: ReadonlySet<string>, measures: readonly SpanMeasure[]): void {
  if (found.has(caveats.differingCopies))
    throw new QuorateError(
      'unavailable',
      'a cell that runs release 1.2.0 counts every version of a span that was sent with different contents: finish its upgrade',
    );
  for (const measure of measures) {
    if (!('operand' in measure)) continue;
    if (found.has(toMapArrayCaveat(measure.operand)))
      throw badRequest(
        `some values of ${measure.operand} are in an array of maps whose elements cannot be told apart, as in a resource, a scope or the body of a log record: remove the keys and conditions that read this array, or send it as an attribute of the span, event or record`,
      );
    if (measure.kind !== 'distinct' && found.has(toParallelListCaveat(measure.operand)))
      throw badRequest(
        `a span has several values both of ${measure.operand} and of a key, so each of its amounts would count in all of those groups: remove that key, or send each amount together with its key, in an event or as an element of an array of maps`,
      );
  }
}

/** `found` has the caveats of all tables of an aggregation. */
export function explainCaveats(
  found: ReadonlySet<string>,
  { by = [], measures }: { readonly by?: readonly string[]; readonly measures: readonly SpanMeasure[] },
): CaveatWarning[] {
  const warnings: CaveatWarning[] = [];
  const omission = found.values().find((caveat) => caveat.startsWith(omittedRecordsPrefix));
  if (omission !== undefined)
    warnings.push({ message: describeSharedSpanId(omission.slice(omittedRecordsPrefix.length)), affects: () => true });
  if (found.has(caveats.unpricedCalls))
    warnings.push({
      message: 'The cost omits model calls that have no price or no token counts: check --prices.',
      affects: ({ kind }) => kind === 'cost',
    });
  if (found.has(caveats.oversizedSpans))
    warnings.push({
      message: `Some spans have too many or too long values of ${by.join(', ')} to be grouped, and count only toward the other groups and the total.`,
      affects: () => true,
    });
  if (found.has(caveats.foreignRoots))
    warnings.push({
      message: foreignRootWarning,
      affects: (measure) =>
        [...by, ...(measure.kind === 'distinct' ? [measure.operand] : [])].some(
          (name) => getRootKey(parseGroupKey(name)) !== null,
        ),
    });
  const operands = measures.flatMap((measure) => ('operand' in measure ? measure.operand : []));
  for (const name of new Set([...by, ...operands])) {
    const key = parseGroupKey(name);
    const uses = (measure: SpanMeasure, kind = measure.kind): boolean =>
      by.includes(name) || formatMeasure(measure) === `${kind}(${name})`;
    if (
      found
        .values()
        .filter((caveat) => caveat.startsWith(toHashPrefix(key)))
        .toArray().length > 1
    )
      warnings.push({
        message: `The hashing of ${name} changed within the time range, so one value can appear as several: use a range on one side of the change.`,
        affects: (measure) => uses(measure, 'distinct'),
      });
    const readsNumbers = (measure: SpanMeasure): boolean =>
      'operand' in measure && measure.operand === name && measure.kind !== 'distinct';
    if (found.has(toRootOperandCaveat(name)))
      warnings.push({
        message: `No span has a number named ${name}, and only keys can read the root span: measure the root spans instead, for example sum(${name.slice(name.indexOf('.') + 1)}) with the query {root} {CONDITION}.`,
        affects: readsNumbers,
      });
  }
  return warnings;
}
