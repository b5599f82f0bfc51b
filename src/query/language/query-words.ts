/** The words of the query language, for reading and writing queries, and what people write instead of them. */

/** Attributes with these names need quotes: `"status"=5`. */
export const fields = ['service', 'operation', 'name', 'kind', 'status', 'last', 'trace', 'error', 'root'] as const;

/** Fields that only a colon makes: `version=5` is an attribute. */
export const labels = ['version', 'to'] as const;

/** What other tools call the fields, without their dots and lines. */
const otherFields: ReadonlyMap<string, (typeof fields)[number]> = new Map([
  ...(['servicename', 'svcname', 'otelservicename'] as const).map((name) => [name, 'service'] as const),
  ...(['operationname', 'spanname', 'opname'] as const).map((name) => [name, 'operation'] as const),
  ...(['spankind', 'otelspankind'] as const).map((name) => [name, 'kind'] as const),
  ...(['statuscode', 'spanstatus', 'otelstatuscode'] as const).map((name) => [name, 'status'] as const),
  ['traceid', 'trace'],
  ['haserror', 'error'],
]);

/**
 * What somebody means who writes this key and comes from another tool: the key of a condition here. `resource.host.name` and
 * `.host.name` are `host.name`. null: the key is usual here.
 */
export function otherName(key: string): string | null {
  const [, bare] =
    /^(?:(?:resource|span|event|link|instrumentation|attributes|tags)\.(?:attributes\.)?|[.@])(.+)$/s.exec(key) ?? [];
  const field = otherFields.get(key.toLowerCase().replaceAll(/[._-]/g, ''));
  return key === 'service.name' ? null : (field ?? bare ?? null);
}

/** As in OTLP. */
export const spanKinds = ['unspecified', 'internal', 'server', 'client', 'producer', 'consumer'] as const;
export const statuses = ['unset', 'ok', 'error'] as const;

const second = 1_000_000_000n;
/** Nanoseconds of each unit, the largest first. */
export const units: ReadonlyMap<string, bigint> = new Map([
  ['w', 604_800n * second],
  ['d', 86_400n * second],
  ['h', 3_600n * second],
  ['m', 60n * second],
  ['s', second],
  ['ms', 1_000_000n],
  ['us', 1_000n],
  // The micro sign and the Greek letter look the same.
  ['\u00b5s', 1_000n],
  ['\u03bcs', 1_000n],
  ['ns', 1n],
]);

/** How longer names of units begin. */
export const unitWords = Object.entries({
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

/** Operators and words of other languages, and what they are here. */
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

const sideBySide = { fix: '', sentence: 'Conditions side by side must all hold: leave it out.' };
const choice = { fix: 'or ', sentence: 'Write `or`.' };
const minus = { fix: '-', sentence: 'Write a minus directly before the condition.' };
export const foreignWords = new Map(
  Object.entries({
    and: sideBySide,
    AND: sideBySide,
    '&&': sideBySide,
    '&': sideBySide,
    '||': choice,
    '|': choice,
    Or: choice,
    not: minus,
    NOT: minus,
  }),
);

/** After a backslash, in quotes. */
export const escapes: ReadonlyMap<string, string> = new Map([
  ...['\\', '"', "'"].map((character) => [character, character] as const),
  ['n', '\n'],
  ['r', '\r'],
  ['t', '\t'],
]);

export const quote = (text: string): string =>
  `"${text.replaceAll(/[\\"\n\r\t]/g, (character) => {
    const letter = { '\n': 'n', '\r': 'r', '\t': 't' }[character];
    return `\\${letter ?? character}`;
  })}"`;

/** A number or boolean can have this text as well. Of any other text, only strings can. */
export const mayBeNumber = (text: string): boolean =>
  text === 'true' || text === 'false' || !Number.isNaN(Number(text));
