/** The keywords, units and escapes of the query language, and the aliases that users bring from other tools. */
import { nsPerSecond } from '../../common/units.ts';

/** Attributes with these names must be quoted, as in `"status"=5`. */
export const fieldKeywords = [
  'service',
  'operation',
  'name',
  'kind',
  'status',
  'last',
  'trace',
  'error',
  'root',
] as const;

/** These are fields only when followed by a colon: `version=5` tests an attribute. */
export const labelKeywords: ReadonlyMap<string, LabelKind> = new Map([
  ['version', 'version'],
  ['to', 'to'],
  ['status_message', 'status-message'],
  // Many applications have attributes named `tenant` and `writer`.
  ['quorate.tenant', 'tenant'],
  ['quorate.writer', 'writer'],
]);
export type LabelKind = 'version' | 'to' | 'status-message' | 'tenant' | 'writer';

/** The field that tests each kind of peer (otlp/span-peer.ts). These are fields only when followed by a colon. */
export const peerKeywords = {
  host: 'to_host',
  ip: 'to_host',
  database: 'to_database',
  'to-queue': 'to_queue',
  'from-queue': 'from_queue',
} as const;
export type PeerKeyword = (typeof peerKeywords)[keyof typeof peerKeywords];

/** These test the service of another span of the trace. They too are fields only when followed by a colon. */
export const relativeKeywords = ['parent_service', 'callee', 'caller'] as const;

const normalizeName = (key: string): string => key.toLowerCase().replaceAll(/[._-]/g, '');

/** Other tools' names for the fields, in lowercase and without dots, underscores or hyphens. */
const foreignFieldNames: ReadonlyMap<string, (typeof fieldKeywords)[number]> = new Map([
  ...(['servicename', 'svcname', 'otelservicename'] as const).map((name) => [name, 'service'] as const),
  ...(['operationname', 'spanname', 'opname'] as const).map((name) => [name, 'operation'] as const),
  ...(['spankind', 'otelspankind'] as const).map((name) => [name, 'kind'] as const),
  ...(['statuscode', 'spanstatus', 'otelstatuscode'] as const).map((name) => [name, 'status'] as const),
  ['traceid', 'trace'],
  ['haserror', 'error'],
]);

/**
 * Maps a key in another tool's notation to the native key: `resource.host.name` and `.host.name` both become
 * `host.name`. Returns null if the key is already native.
 */
export function resolveKeyAlias(key: string): string | null {
  const [, unprefixed] =
    /^(?:(?:resource|span|event|link|instrumentation|attributes|tags)\.(?:attributes\.)?|[.@])(.+)$/s.exec(key) ?? [];
  const field = foreignFieldNames.get(normalizeName(key));
  return key === 'service.name' ? null : (field ?? unprefixed ?? null);
}

/** The columns of exports that a search can test. */
export type ColumnName = 'span_id' | 'parent_span_id' | 'status_message' | 'failed' | 'duration_ms';

const columnAliases: ReadonlyMap<string, ColumnName> = new Map([
  ['spanid', 'span_id'],
  ['parentspanid', 'parent_span_id'],
  ['statusmessage', 'status_message'],
  ['otelstatusdescription', 'status_message'],
  ['failed', 'failed'],
  ['durationms', 'duration_ms'],
]);

/** Returns the column that a key such as `spanId` names, or null. */
export const resolveColumnAlias = (key: string): ColumnName | null =>
  resolveKeyAlias(key) === null ? (columnAliases.get(normalizeName(key)) ?? null) : null;

/** Reads a destination without the `fallbackAddressKeys`. Only level-16-rules.ts and 1.2.0 gateways write it. */
export const primaryAddressKeyword = 'quorate.primary_to';

/** A gateway of release 1.2.0 starts a query with this if the request has a key such as `span_id`. Nodes skip it. */
export const columnKeysMarker = 'fields:2 ';

/** Whether a key such as `event.name` describes something other than the span, and so is no alias of its fields. */
export const isForeignToSpan = (key: string): boolean =>
  /^(?:event|link|instrumentation|resource(?!\.service$))\./.test(key);

/** Indexed by the OTLP enum values. */
export const spanKinds = ['unspecified', 'internal', 'server', 'client', 'producer', 'consumer'] as const;
export const statuses = ['unset', 'ok', 'error'] as const;

/** The nanoseconds in each unit, largest first. */
export const durationUnits: ReadonlyMap<string, bigint> = new Map([
  ['w', 604_800n * nsPerSecond],
  ['d', 86_400n * nsPerSecond],
  ['h', 3_600n * nsPerSecond],
  ['m', 60n * nsPerSecond],
  ['s', nsPerSecond],
  ['ms', 1_000_000n],
  ['us', 1_000n],
  // The micro sign and the Greek letter mu look identical.
  ['\u00b5s', 1_000n],
  ['\u03bcs', 1_000n],
  ['ns', 1n],
]);

/** Matches other tools' names for a duration, and captures the unit. */
export const durationKeyPattern =
  /^(?:span\.?|trace\.?)?(?:duration|latency|elapsed|took)(?:[._]?(nano|ns|micro|us|milli|ms|seconds|s))?$/i;

/** Maps prefixes of spelled-out unit names to their units. */
export const unitNamePrefixes = Object.entries({
  nano: 'ns',
  micro: 'us',
  usec: 'us',
  milli: 'ms',
  msec: 'ms',
  sec: 's',
  min: 'm',
  hour: 'h',
  hr: 'h',
  day: 'd',
  week: 'w',
});

/** Maps operators of other languages to their native equivalents. */
export const foreignOperators: ReadonlyMap<string, string> = new Map(
  Object.entries({
    '==': '=',
    '===': '=',
    '::': ':',
    ':=': ':',
    '=~': '=',
    '~': '=',
    '~=': '=',
    '!': '!=',
    '=!': '!=',
    '!==': '!=',
    '<>': '!=',
    ':!=': '!=',
    '!~': '!=',
    '=<': '<=',
    '=>': '>=',
    ':<': '<',
    ':<=': '<=',
    ':>': '>',
    ':>=': '>=',
  }),
);

const andHint = { fix: '', message: 'Adjacent conditions must all match, so you can remove it.' };
const orHint = { fix: 'or ', message: 'Use `or`.' };
const notHint = { fix: '-', message: 'To negate a condition, put `-` directly before it.' };
/** Maps the boolean operators of other languages to a replacement and a hint for the error message. */
export const foreignKeywords = new Map(
  Object.entries({
    and: andHint,
    AND: andHint,
    '&&': andHint,
    '&': andHint,
    '||': orHint,
    '|': orHint,
    Or: orHint,
    not: notHint,
    NOT: notHint,
  }),
);

/** The escape sequences in quoted strings, by the character after the backslash. */
export const escapes: ReadonlyMap<string, string> = new Map([
  ...['\\', '"', "'"].map((character) => [character, character] as const),
  ['n', '\n'],
  ['r', '\r'],
  ['t', '\t'],
]);

export const quoteQueryString = (text: string): string =>
  `"${text.replaceAll(/[\\"\n\r\t]/g, (character) => {
    const letter = { '\n': 'n', '\r': 'r', '\t': 't' }[character];
    return `\\${letter ?? character}`;
  })}"`;

/** Whether `text` could also denote a number or a boolean. */
export const mayBeNonString = (text: string): boolean =>
  text === 'true' || text === 'false' || !Number.isNaN(Number(text));
