/**
 * The conditions that consist of no others, each described once: how a query says it, what the summary of a block tells about
 * it, and how a stored span is checked. Their combinations are in format-query.ts, pruning.ts and span-matcher.ts.
 */
import { addressKeys, hasAddress } from '../../otlp/address-keys.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { containsMessageText } from '../../otlp/agents/message-search.ts';
import { readScope, readSpan } from '../../otlp/read-trace.ts';
import { resourceSpans, scopeSpans, span } from '../../otlp/schema.ts';
import { type AttributeRanges, readServiceVersion, type SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { AttributeCheck } from './attribute-check.ts';
import { formatAttributeTest, formatQueryDuration, formatStringTest } from '../language/format-value.ts';
import type { LeafCondition, ValueTest } from '../language/query.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import {
  type Check,
  codeCheck,
  compileAnyAttribute,
  compileAttribute,
  compileLabel,
  compileName,
  maybe,
  no,
  type SummaryCheck,
  yes,
} from './summary-check.ts';
import { compileText, isAt } from './text-check.ts';
import { beginsNumber, holds, standsForOther } from './value-check.ts';
import { WrittenText } from './written-text.ts';

interface Description {
  /** As `parseQuery` reads it. */
  readonly text: () => string;
  /** Adds the shards of the filters that it needs to `shards`. */
  readonly inSummary: (shards: Set<number>) => SummaryCheck;
  readonly inSpan: () => ScopeCheck;
  /** What a check of a span costs, roughly. 0: a number, 1: a text, 2: a walk through the attributes. */
  readonly cost: 0 | 1 | 2;
  /** A text that a matching span has in its bytes, or in those of its resource or scope. Absent: none is known. */
  readonly needle?: Buffer | null;
}

/** What a condition comes to for the spans of a scope. true or false: the same for all of them. */
export type ScopeCheck = (scope: ScopeFacts) => boolean | SpanMatch;

export interface ScopeFacts extends Scope {
  readonly service: Uint8Array;
  readonly resource: AttributeRanges;
  readonly scope: AttributeRanges;
}

export interface SpanMatch {
  /** A text that every matching span of the scope has in its bytes; null if none is known. */
  readonly needle: Buffer | null;
  /** `fields` has read the span in `bytes`. */
  matches(bytes: Uint8Array, fields: SpanFields): boolean;
}

const noBytes = new Uint8Array(0);
/** Who said what stands in the span itself. */
const noScope = readScope({ resourceBytes: noBytes, scopeBytes: noBytes });

export const conditionKinds: {
  readonly [Kind in LeafCondition['kind']]: (condition: LeafCondition & { readonly kind: Kind }) => Description;
} = {
  service: ({ test }) => ({
    text: () => `service:${formatStringTest(test)}`,
    inSummary: () => {
      const check = compileName(test);
      return byRow(({ labels }) => (labels === null ? maybe : check(labels.service)));
    },
    inSpan: () => {
      const check = compileText(test);
      return ({ service }) => check(service, 0, service.length);
    },
    cost: 0,
  }),
  operation: ({ test }) => ({
    text: () => `operation:${formatStringTest(test)}`,
    inSummary: () => {
      const check = compileName(test);
      return byRow(({ labels }) => (labels === null || labels.isCut ? maybe : check(labels.operation)));
    },
    inSpan: () => {
      const check = compileText(test);
      return bySpan((bytes, { nameOffset, nameLength }) => check(bytes, nameOffset, nameOffset + nameLength));
    },
    cost: 1,
  }),
  version: ({ test }) => ({
    text: () => `version:${formatStringTest(test)}`,
    inSummary: compileLabel(test, ['service.version'], ({ version = null, isOthers }) =>
      isOthers === true ? null : version,
    ),
    inSpan: () => {
      const check = compileText(test);
      return ({ resourceBytes, resource }) => {
        const version = readServiceVersion(resourceBytes, resource);
        return check(version, 0, version.length);
      };
    },
    cost: 0,
  }),
  to: ({ test }) => ({
    text: () => `to:${formatStringTest(test)}`,
    inSummary: compileLabel(test, addressKeys, ({ kind, to = null, isOthers }) =>
      hasAddress(kind) ? (isOthers === true ? null : to) : '',
    ),
    inSpan: () => {
      const check = compileText(test);
      return bySpan((bytes, fields) => {
        const address = readPeerAddress(bytes, fields);
        return check(address, 0, address.length);
      });
    },
    cost: 2,
  }),
  'span-kind': ({ value }) => ({
    text: () => `kind:${spanKinds[value] ?? 'unspecified'}`,
    inSummary: () => byRow(({ labels }) => (labels === null ? maybe : codeCheck(labels.kind, value, 7))),
    inSpan: () => bySpan((_, { kind }) => kind === value),
    cost: 0,
  }),
  status: ({ value }) => ({
    text: () => (value === 2 ? 'error' : `status:${statuses[value] ?? 'unset'}`),
    inSummary: () => byRow(({ labels }) => (labels === null ? maybe : codeCheck(labels.status, value, 3))),
    inSpan: () => bySpan((_, { statusCode }) => statusCode === value),
    cost: 0,
  }),
  'trace-id': ({ id }) => ({
    text: () => `trace:${id}`,
    // The search finds the blocks of a trace in the index of ids.
    inSummary: () => byRow(() => maybe),
    inSpan: () => {
      const bytesOfId = Buffer.from(id, 'hex');
      return bySpan((bytes, { traceIdOffset }) => isAt(bytesOfId, bytes, traceIdOffset));
    },
    cost: 0,
  }),
  text: ({ text, by }) => {
    const written = new WrittenText(text);
    const needle = written.common.length >= needleBytesMin ? written.common : null;
    const ofSpan: SpanMatch = {
      needle,
      matches: (bytes, { start, end }) =>
        written.isIn(span, bytes, start, end) &&
        (by === undefined || containsMessageText(readSpan(noScope, bytes, start, end), text, by)),
    };
    return {
      text: () =>
        `${by === undefined ? 'text' : by === null ? 'said' : `said.${by}`}:${formatStringTest({ kind: 'equals', text })}`,
      // No summary knows what is inside of values.
      inSummary: () => byRow(() => maybe),
      inSpan:
        () =>
        ({ resourceBytes, scopeBytes }) =>
          (by === undefined &&
            (written.isIn(resourceSpans, resourceBytes, 0, resourceBytes.length) ||
              written.isIn(scopeSpans, scopeBytes, 0, scopeBytes.length))) ||
          ofSpan,
      cost: 2,
      needle,
    };
  },
  root: () => ({
    text: () => 'root',
    inSummary: () => byRow(({ labels }) => (labels === null ? maybe : labels.isRoot ? yes : no)),
    inSpan: () => bySpan((bytes, fields) => fields.isRoot(bytes)),
    cost: 0,
  }),
  duration: ({ compare, ns }) => ({
    text: () => `${compare}${formatQueryDuration(ns)}`,
    inSummary: () => {
      const asked = Number(ns);
      const needsLonger = compare !== '<' && compare !== '<=';
      // 104 days: no number is exact above that.
      if (!Number.isSafeInteger(asked))
        return byRow(({ longestNs }) => (needsLonger && longestNs < asked ? no : maybe));
      return byRow(({ shortestNs, longestNs }) => {
        if (compare === '=' && shortestNs < longestNs) return asked < shortestNs || asked > longestNs ? no : maybe;
        const isMet = holds(longestNs, compare, asked);
        return isMet === holds(shortestNs, compare, asked) ? (isMet ? yes : no) : maybe;
      });
    },
    inSpan: () => {
      const high = Number(ns >> 32n);
      const low = Number(ns & 0xffff_ffffn);
      return bySpan((_, fields) => holds(compareDuration(fields, high, low), compare, 0));
    },
    cost: 0,
  }),
  attribute: ({ key, test }) => ({
    text: () => formatAttributeTest(key, '=', test),
    inSummary: (shards) => (key === null ? compileAnyAttribute(test, shards) : compileAttribute(key, test, shards)),
    inSpan: () => {
      const check = AttributeCheck.of(key, test);
      const ofSpan: SpanMatch = {
        needle: needleOf(test),
        matches: (bytes, { attributes }) => check.passes(bytes, attributes),
      };
      return ({ resourceBytes, resource, scopeBytes, scope }) =>
        check.passes(resourceBytes, resource) || check.passes(scopeBytes, scope) || ofSpan;
    },
    cost: 2,
    needle: needleOf(test),
  }),
};

export const describe = (condition: LeafCondition): Description =>
  (conditionKinds[condition.kind] as (one: LeafCondition) => Description)(condition);

/** What is the same in all windows. */
const byRow =
  (check: Check): SummaryCheck =>
  () =>
    check;

/** What is the same in all scopes. */
function bySpan(matches: SpanMatch['matches']): ScopeCheck {
  const match = { needle: null, matches };
  return () => match;
}

/** Shorter texts are in too many spans. */
const needleBytesMin = 4;

/** The text that an attribute has if it passes the test; null if another value can pass, too. */
function needleOf(test: ValueTest): Buffer | null {
  if (test.kind !== 'equals' && test.kind !== 'prefix') return null;
  const isOnlyText = test.kind === 'prefix' ? !beginsNumber(test) : test.isString || !standsForOther(test.text);
  const text = Buffer.from(test.text);
  return isOnlyText && text.length >= needleBytesMin ? text : null;
}

/** Negative if the span is shorter than high * 2^32 + low ns, 0 if it is as long, positive if it is longer. */
function compareDuration({ startHigh, startLow, endHigh, endLow }: SpanFields, high: number, low: number): number {
  const borrow = endLow < startLow ? 1 : 0;
  const durationHigh = endHigh - startHigh - borrow;
  if (durationHigh < 0) return -high || -low;
  return durationHigh - high || endLow - startLow + borrow * 2 ** 32 - low;
}
