/**
 * Implements each kind of leaf condition in one place: how it is formatted, how it prunes blocks by their summaries,
 * and how it matches a stored span or the columns of a segment. format-query.ts, pruning.ts and span-matcher.ts handle the
 * boolean operators.
 */
import { defaultTenant } from '../../common/tenants.ts';
import { canHavePeerAddress, primaryAddressKeys } from '../../otlp/address-keys.ts';
import { containsMessageText } from '../../otlp/agents/message-search.ts';
import { eventNameKey } from '../../otlp/constants.ts';
import { addressKeys, readPeerAddress } from '../../otlp/peer-address.ts';
import { readTenant, readWriter, readRedactionStamp } from '../../otlp/provenance.ts';
import { decodeResourceAndScope, decodeSpanMessage } from '../../otlp/read-trace.ts';
import { matchesStamp } from '../../otlp/redaction/redaction-stamp.ts';
import { resourceSpans, scopeSpans, span } from '../../otlp/schema.ts';
import {
  type AttributeRanges,
  kindTag,
  nameTag,
  readServiceVersion,
  type SpanFields,
  statusTag,
} from '../../otlp/span-fields.ts';
import { peerKeys, readSpanPeer } from '../../otlp/span-peer.ts';
import { readSpanStatusMessage } from '../../otlp/status-message.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { addressProjection, primaryAddressProjection, type SpanProjection } from '../../store/segments/class-column.ts';
import { formatAttributeTest, formatQueryDuration, formatStringTest } from '../language/format-value.ts';
import { peerKeywords, primaryAddressKeyword, spanKinds, statuses } from '../language/keywords.ts';
import { compilePattern } from '../language/pattern.ts';
import type { LeafCondition, StringTest, ValueTest } from '../language/query.ts';
import { AttributeMatcher } from './attribute-matcher.ts';
import { FullTextMatcher } from './full-text-matcher.ts';
import { compileStringTest, hasBytesAt } from './string-predicates.ts';
import {
  type SeriesPredicate,
  compareCode,
  compileAnyAttributeTest,
  compileAttributeOrEntryTest,
  compileLabelTest,
  compileMapEntryTest,
  compileNameTest,
  maybe,
  no,
  type SummaryPredicate,
  yes,
} from './summary-predicates.ts';
import { isNumericPrefix, applyComparison, canEqualNonString } from './value-predicates.ts';
import { createUnlinkedSpanError } from './linked-scope.ts';

interface ConditionHandler {
  /** Formats the condition in query syntax. */
  readonly format: () => string;
  /** Also adds to `shards` the shards of the attribute value Bloom filter that the predicate needs. */
  readonly compileForSummary: (shards: Set<number>) => SummaryPredicate;
  readonly compileForSpan: () => ScopePredicate;
  /** The fields that decide the condition together with the scope. Null if vector/selector.ts needs other columns. */
  readonly projection: SpanProjection | null;
  /** The relative cost of testing a span: 0 compares a number, 1 a string, and 2 iterates over the attributes. */
  readonly cost: 0 | 1 | 2;
  /** Bytes that every matching span contains, either itself or in its resource or scope, if any are known. */
  readonly requiredSubstring?: Buffer | null;
}

/** Partially evaluates a condition for a scope. Returns a boolean if the scope decides it for all of its spans. */
export type ScopePredicate = (scope: ScopeFields) => boolean | ResidualPredicate;

export interface ScopeFields extends BlockScope {
  readonly service: Uint8Array;
  readonly resource: AttributeRanges;
  readonly scope: AttributeRanges;
}

/** The part of a condition that remains to be tested on each span once the scope is known. */
export interface ResidualPredicate {
  /** Bytes that every matching span of the scope contains, or null if none are known. */
  readonly requiredSubstring: Buffer | null;
  /** `fields` must already have been read from the span in `bytes`. */
  matches(bytes: Uint8Array, fields: SpanFields): boolean;
}

const noBytes = new Uint8Array(0);
/** GenAI messages are in the span itself, so decoding them needs no real scope. */
const emptyScope = decodeResourceAndScope({ resourceBytes: noBytes, scopeBytes: noBytes });

export const conditionKinds: {
  readonly [Kind in Exclude<LeafCondition['kind'], 'tenant-set' | 'redaction'>]: (
    condition: LeafCondition & { readonly kind: Kind },
  ) => ConditionHandler;
} = {
  service: ({ test }) => ({
    format: () => `service:${formatStringTest(test)}`,
    compileForSummary: () => {
      const predicate = compileNameTest(test);
      return toSummaryPredicate(({ labels }) => (labels === null ? maybe : predicate(labels.service)));
    },
    compileForSpan: () => {
      const predicate = compileStringTest(test);
      return ({ service }) => predicate(service, 0, service.length);
    },
    projection: {},
    cost: 0,
  }),
  operation: ({ test }) => ({
    format: () => `operation:${formatStringTest(test)}`,
    compileForSummary: () => {
      const predicate = compileNameTest(test);
      return toSummaryPredicate(({ labels }) =>
        labels === null || labels.isTruncated ? maybe : predicate(labels.operation),
      );
    },
    compileForSpan: () => {
      const predicate = compileStringTest(test);
      return toScopePredicate((bytes, { nameOffset, nameLength }) =>
        predicate(bytes, nameOffset, nameOffset + nameLength),
      );
    },
    projection: { fieldTags: [nameTag] },
    cost: 1,
  }),
  version: ({ test }) => ({
    format: () => `version:${formatStringTest(test)}`,
    compileForSummary: compileLabelTest(test, ['service.version'], ({ version = null, isOverflow }) =>
      isOverflow === true ? null : version,
    ),
    compileForSpan: () => {
      const predicate = compileStringTest(test);
      return ({ resourceBytes, resource }) => {
        const version = readServiceVersion(resourceBytes, resource);
        return predicate(version, 0, version.length);
      };
    },
    projection: {},
    cost: 0,
  }),
  tenant: ({ test }) => ({
    format: () => `quorate.tenant:${formatStringTest(test)}`,
    compileForSummary: () => {
      const predicate = compileNameTest(test);
      return toSummaryPredicate(({ labels }) => (labels === null ? maybe : predicate(labels.tenant ?? defaultTenant)));
    },
    compileForSpan: () => compileProvenanceTest(test, readTenant),
    projection: {},
    cost: 0,
  }),
  writer: ({ test }) => ({
    format: () => `quorate.writer:${formatStringTest(test)}`,
    compileForSummary: () => toSummaryPredicate(() => maybe),
    compileForSpan: () => compileProvenanceTest(test, (scope) => readWriter(scope) ?? ''),
    projection: {},
    cost: 0,
  }),
  to: ({ test, isPrimary = false }) => ({
    format: () => `${isPrimary ? primaryAddressKeyword : 'to'}:${formatStringTest(test)}`,
    compileForSummary: (shards) => {
      const predicate = compileNameTest(test);
      return compileLabelTest(test, isPrimary ? primaryAddressKeys : addressKeys, ({ kind, to = null, isOverflow }) => {
        if (!canHavePeerAddress(kind)) return '';
        if (to === null || isOverflow === true) return null;
        // The label may be a fallback address, in which case the primary address is empty.
        return isPrimary && predicate(to) !== predicate('') ? null : to;
      })(shards);
    },
    compileForSpan: () => {
      const predicate = compileStringTest(test);
      return toScopePredicate((bytes, fields) => {
        const address = readPeerAddress(bytes, fields, isPrimary ? 'primary' : 'all');
        return predicate(address, 0, address.length);
      });
    },
    projection: isPrimary ? primaryAddressProjection : addressProjection,
    cost: 2,
  }),
  peer: ({ keyword, test }) => ({
    format: () => `${keyword}:${formatStringTest(test)}`,
    compileForSummary: () => {
      const withoutPeer = compileNameTest(test)('');
      return toSummaryPredicate(({ labels }) =>
        labels === null || canHavePeerAddress(labels.kind) ? maybe : withoutPeer,
      );
    },
    compileForSpan: () => {
      const predicate = compileStringTest(test);
      return toScopePredicate((bytes, fields) => {
        const peer = readSpanPeer(bytes, fields);
        const name = peer !== null && peerKeywords[peer.kind] === keyword ? Buffer.from(peer.name) : noBytes;
        return predicate(name, 0, name.length);
      });
    },
    projection: { fieldTags: [kindTag], attributeKeys: peerKeys },
    cost: 2,
  }),
  'span-kind': ({ value }) => ({
    format: () => `kind:${spanKinds[value] ?? 'unspecified'}`,
    compileForSummary: () =>
      toSummaryPredicate(({ labels }) => (labels === null ? maybe : compareCode(labels.kind, value, 7))),
    compileForSpan: () => toScopePredicate((_, { kind }) => kind === value),
    projection: { fieldTags: [kindTag] },
    cost: 0,
  }),
  status: ({ value }) => ({
    format: () => (value === 2 ? 'error' : `status:${statuses[value] ?? 'unset'}`),
    compileForSummary: () =>
      toSummaryPredicate(({ labels }) => (labels === null ? maybe : compareCode(labels.status, value, 3))),
    compileForSpan: () => toScopePredicate((_, { statusCode }) => statusCode === value),
    projection: { fieldTags: [statusTag] },
    cost: 0,
  }),
  'trace-id': ({ id }) => ({
    format: () => `trace:${id}`,
    // Summaries have no trace IDs. A search looks them up in the trace index instead.
    compileForSummary: () => toSummaryPredicate(() => maybe),
    compileForSpan: () => {
      const idBytes = Buffer.from(id, 'hex');
      return toScopePredicate((bytes, { traceIdOffset }) => hasBytesAt(idBytes, bytes, traceIdOffset));
    },
    projection: null,
    cost: 0,
  }),
  'span-id': ({ field, id }) => ({
    format: () => `${field}:${id}`,
    compileForSummary: () => toSummaryPredicate(() => maybe),
    compileForSpan: () => {
      const idBytes = Buffer.from(id, 'hex');
      return toScopePredicate((bytes, { spanIdOffset, parentSpanIdOffset, parentSpanIdLength }) =>
        field === 'span_id'
          ? hasBytesAt(idBytes, bytes, spanIdOffset)
          : parentSpanIdLength === idBytes.length && hasBytesAt(idBytes, bytes, parentSpanIdOffset),
      );
    },
    projection: null,
    cost: 0,
  }),
  'status-message': ({ test }) => ({
    format: () => `status_message:${formatStringTest(test)}`,
    compileForSummary: () => toSummaryPredicate(() => maybe),
    compileForSpan: () => {
      const predicate = compileStringTest(test);
      return toScopePredicate((bytes, fields) => {
        const message = readSpanStatusMessage(bytes, fields);
        return predicate(message, 0, message.length);
      });
    },
    projection: { fieldTags: [statusTag] },
    cost: 2,
  }),
  text: ({ text, speaker }) => {
    const fullTextMatcher = new FullTextMatcher(text);
    const requiredSubstring = keepIfSelective(fullTextMatcher.commonSubstring);
    const residualPredicate: ResidualPredicate = {
      requiredSubstring,
      matches: (bytes, { start, end }) =>
        fullTextMatcher.matches(span, bytes, start, end) &&
        (speaker === undefined || containsMessageText(decodeSpanMessage(emptyScope, bytes, start, end), text, speaker)),
    };
    return {
      format: () =>
        `${speaker === undefined ? 'text' : speaker === null ? 'said' : `said.${speaker}`}:${formatStringTest({ kind: 'equals', text })}`,
      // Summaries cannot prune by substring.
      compileForSummary: () => toSummaryPredicate(() => maybe),
      compileForSpan:
        () =>
        ({ resourceBytes, scopeBytes }) =>
          (speaker === undefined &&
            (fullTextMatcher.matches(resourceSpans, resourceBytes, 0, resourceBytes.length) ||
              fullTextMatcher.matches(scopeSpans, scopeBytes, 0, scopeBytes.length))) ||
          residualPredicate,
      projection: null,
      cost: 2,
      requiredSubstring,
    };
  },
  relative: ({ relative, test }) => ({
    format: () => `${relative}:${formatStringTest(test)}`,
    compileForSummary: () => toSummaryPredicate(() => maybe),
    // `compileLinkedMatcher` replaces the condition with its result.
    compileForSpan: () => {
      throw createUnlinkedSpanError();
    },
    projection: null,
    cost: 0,
  }),
  root: () => ({
    format: () => 'root',
    compileForSummary: () => toSummaryPredicate(({ labels }) => (labels === null ? maybe : labels.isRoot ? yes : no)),
    compileForSpan: () => toScopePredicate((bytes, fields) => fields.isRoot(bytes)),
    projection: { readsRoot: true },
    cost: 0,
  }),
  duration: ({ operator, ns }) => ({
    format: () => `${operator}${formatQueryDuration(ns)}`,
    compileForSummary: () => {
      const thresholdNs = Number(ns);
      const isLowerBound = operator !== '<' && operator !== '<=';
      // Above 2^53 ns (104 days), a number is no longer exact.
      if (!Number.isSafeInteger(thresholdNs))
        return toSummaryPredicate(({ longestNs }) => (isLowerBound && longestNs < thresholdNs ? no : maybe));
      return toSummaryPredicate(({ shortestNs, longestNs }) => {
        if (operator === '=' && shortestNs < longestNs)
          return thresholdNs < shortestNs || thresholdNs > longestNs ? no : maybe;
        const isMet = applyComparison(longestNs, operator, thresholdNs);
        return isMet === applyComparison(shortestNs, operator, thresholdNs) ? (isMet ? yes : no) : maybe;
      });
    },
    compileForSpan: () => {
      const high = Number(ns >> 32n);
      const low = Number(ns & 0xffff_ffffn);
      return toScopePredicate((_, fields) => applyComparison(compareDuration(fields, high, low), operator, 0));
    },
    projection: null,
    cost: 0,
  }),
  attribute: ({ key, test, entry }) => ({
    format: () => formatAttributeTest(key, '=', test),
    compileForSummary: (shards) => {
      if (key === null) return compileAnyAttributeTest(test, shards);
      // Summaries do not have the names of events.
      if (key === eventNameKey) return toSummaryPredicate(() => maybe);
      return entry === undefined ? compileAttributeOrEntryTest(key, test, shards) : compileMapEntryTest(key);
    },
    compileForSpan: () => {
      const predicate = AttributeMatcher.compile(entry ?? key, test);
      const requiredSubstring = findRequiredSubstring(test);
      if (entry !== undefined) {
        const entryPredicate: ResidualPredicate = {
          requiredSubstring: requiredSubstring ?? keepIfSelective(Buffer.from(entry.slice(entry.lastIndexOf('.') + 1))),
          matches: (bytes, { attributes }) => predicate.matchesBodyEntry(bytes, attributes),
        };
        return () => entryPredicate;
      }
      const residualPredicate: ResidualPredicate = {
        requiredSubstring,
        matches: (bytes, fields) => predicate.matchesSpan(bytes, fields),
      };
      return ({ resourceBytes, resource, scopeBytes, scope }) =>
        predicate.matches(resourceBytes, resource) || predicate.matches(scopeBytes, scope) || residualPredicate;
    },
    projection: key === null ? null : { attributeKeys: [key] },
    cost: 2,
    // A getter, so that formatting a condition does not compile its pattern.
    get requiredSubstring() {
      return findRequiredSubstring(test);
    },
  }),
};

/** Not in `conditionKinds`, because the query language has no syntax for it. */
const createTenantSetHandler = (tenants: ReadonlySet<string>): ConditionHandler => ({
  format: () =>
    tenants.size === 0
      ? 'quorate.tenant:""'
      : `(${Array.from(tenants, (text) => `quorate.tenant:${formatStringTest({ kind: 'equals', text })}`).join(' or ')})`,
  compileForSummary: () =>
    toSummaryPredicate(({ labels }) => {
      if (labels === null) return tenants.size === 0 ? no : maybe;
      return tenants.has(labels.tenant ?? defaultTenant) ? yes : no;
    }),
  compileForSpan: () => (scope) => tenants.has(readTenant(scope)),
  projection: {},
  cost: 0,
});

/** The query language has no syntax for this either. Its text only identifies the query in a page token. */
const createRedactionHandler = ({
  stamp: test,
  includesUnstamped = false,
}: Extract<LeafCondition, { kind: 'redaction' }>): ConditionHandler => ({
  format: () => `quorate.redaction:${test.facts.join('')}`,
  compileForSummary: () => toSummaryPredicate(() => maybe),
  compileForSpan: () => (scope) => {
    const stamp = readRedactionStamp(scope);
    return stamp === '' ? includesUnstamped : matchesStamp(stamp, test);
  },
  projection: {},
  cost: 0,
});

export function getConditionHandler(condition: LeafCondition): ConditionHandler {
  if (condition.kind === 'tenant-set') return createTenantSetHandler(condition.tenants);
  if (condition.kind === 'redaction') return createRedactionHandler(condition);
  return (conditionKinds[condition.kind] as (leaf: LeafCondition) => ConditionHandler)(condition);
}

/** Wraps a predicate that does not depend on the window. */
const toSummaryPredicate =
  (predicate: SeriesPredicate): SummaryPredicate =>
  () =>
    predicate;

/** Wraps a predicate that does not depend on the scope. */
function toScopePredicate(matches: ResidualPredicate['matches']): ScopePredicate {
  const residualPredicate = { requiredSubstring: null, matches };
  return () => residualPredicate;
}

function compileProvenanceTest(test: StringTest, read: (scope: BlockScope) => string): ScopePredicate {
  const predicate = compileStringTest(test);
  return (scope) => {
    const name = Buffer.from(read(scope));
    return predicate(name, 0, name.length);
  };
}

/** Shorter substrings occur in too many spans to be selective. */
const minSubstringBytes = 4;

/** Returns `substring` if it is long enough to be worth searching for, and otherwise null. */
export const keepIfSelective = (substring: Buffer | null): Buffer | null =>
  substring !== null && substring.length >= minSubstringBytes ? substring : null;

/** Returns the bytes that every matching attribute contains, or null if a non-string value could match too. */
function findRequiredSubstring(test: ValueTest): Buffer | null {
  if (test.kind === 'pattern') return keepIfSelective(compilePattern(test.pattern).requiredSubstring);
  if (test.kind !== 'equals' && test.kind !== 'prefix') return null;
  const matchesOnlyStrings =
    test.kind === 'prefix' ? !isNumericPrefix(test) : test.isString || !canEqualNonString(test.text);
  return matchesOnlyStrings ? keepIfSelective(Buffer.from(test.text)) : null;
}

/** Compares the span's duration with high * 2^32 + low ns. The result is negative if shorter, and 0 if equal. */
function compareDuration(
  { startHigh, startLow, endHigh, endLow }: SpanFields,
  thresholdHigh: number,
  thresholdLow: number,
): number {
  const borrow = endLow < startLow ? 1 : 0;
  const durationHigh = endHigh - startHigh - borrow;
  if (durationHigh < 0) return -thresholdHigh || -thresholdLow;
  return durationHigh - thresholdHigh || endLow - startLow + borrow * 2 ** 32 - thresholdLow;
}
