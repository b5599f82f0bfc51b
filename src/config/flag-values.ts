/**
 * Parsers and formatters for flag values, such as sizes, durations, times, addresses and lists, and factories for the
 * most common kinds of setting.
 */
import { resolve } from 'node:path';
import { getPeriodStartMs } from '../common/calendar.ts';
import { fromWallMs, getLocalTimeZone } from '../common/time-zone.ts';
import { type FreeSpaceThreshold, limits } from '../common/limits.ts';
import { dayMs, hourMs, KiB, MiB, minuteMs } from '../common/units.ts';
import { isWildcard } from '../platform/hosts.ts';
import { type Address, parseHostPort } from '../platform/pipe.ts';
import { isNodeId } from '../raft/types.ts';
import { findNameProblem } from './name-problems.ts';
import { InvalidValue } from './settings.ts';

/** As in `Setting.default`, `defaultText` is either a choice, or help text in angle brackets. */
export function createChoiceSetting<const Choice extends string, const Default extends string>(
  choices: readonly Choice[],
  defaultText: Default,
  description: string,
) {
  const parse = (text: string): Choice | InvalidValue =>
    choices.find((choice) => choice === text.toLowerCase()) ??
    new InvalidValue(`is not valid. Use one of ${choices.join(', ')}`);
  return { kind: 'scalar' as const, placeholder: choices.join('|'), description, parse, default: defaultText };
}

const trueWords = ['', 'true', 'yes', 'on', '1', 'y', 't', 'enabled'];
const falseWords = ['false', 'no', 'off', '0', 'n', 'f', 'disabled'];

/** A flag without a value has the text '', which means true. */
export function parseBoolean(text: string): boolean | InvalidValue {
  const word = text.toLowerCase();
  if (trueWords.includes(word)) return true;
  return falseWords.includes(word)
    ? false
    : new InvalidValue('is not a boolean. Use the flag on its own, or set it to true or false');
}

export const createBooleanSetting = (description: string) =>
  ({ kind: 'scalar', placeholder: '', description, parse: parseBoolean, default: 'false' }) as const;

export const parseFile = (text: string): string | InvalidValue =>
  text === '' ? new InvalidValue('is empty. Specify a file path') : resolve(text);

/** Creates the setting for an optional file. */
export const createFileSetting = (description: string) =>
  ({ kind: 'scalar', placeholder: 'FILE', description, parse: parseFile, default: '<none>' }) as const;

export const parseDirectory = (text: string): string | InvalidValue =>
  text === '' ? new InvalidValue('is empty. Specify a directory, for example ./data/n1') : resolve(text);

export function parseNodeId(text: string): string | InvalidValue {
  return isNodeId(text)
    ? text
    : new InvalidValue(
        'is not a valid node ID. Use at most 63 letters, digits, dots, dashes and underscores, for example n1',
      );
}

export interface NumberRange {
  readonly min: number;
  readonly max: number;
}

export function parseCount(text: string, { min, max }: NumberRange): number | InvalidValue {
  const value = /^\d{1,12}$/.test(text) ? Number(text) : Number.NaN;
  return value >= min && value <= max ? value : new InvalidValue(`is not valid. Use an integer from ${min} to ${max}`);
}

const unitPrefixes = ['', 'k', 'm', 'g', 't', 'p'];

/**
 * Parses a byte count such as `1000000`, `20GB`, `20 gb`, `1.5TiB` or `20Gi`. Returns `InvalidValue` for an ambiguous
 * unit, and NaN for other malformed input.
 */
function parseByteQuantity(text: string): number | InvalidValue {
  const [, number = '', prefix = '', binaryMarker, byteSuffix] =
    /^(\d{1,15}(?:\.\d{1,9})?)\s*([kmgtp]?)(i?)(b|bytes?)?$/i.exec(text) ?? [];
  // `20G` is decimal in Kubernetes, but binary in Docker.
  if (prefix !== '' && binaryMarker === '' && byteSuffix === undefined) {
    const [decimal, binary] = ['B', 'iB'].map((suffix) => number + prefix.toUpperCase() + suffix);
    return new InvalidValue(`is ambiguous. Use ${decimal} or ${binary}`);
  }
  if (number === '' || (prefix === '' && binaryMarker !== '')) return Number.NaN;
  return Math.round(Number(number) * (binaryMarker === '' ? 1000 : 1024) ** unitPrefixes.indexOf(prefix.toLowerCase()));
}

/** Parses a byte count within a range: `65536`, `64KiB`, `4MiB`. */
export function parseSizeInRange(text: string, { min, max }: NumberRange): number | InvalidValue {
  const value = parseByteQuantity(text);
  if (value instanceof InvalidValue || (value >= min && value <= max)) return value;
  return new InvalidValue(
    `is not a valid size. Use ${formatBinarySize(min)} to ${formatBinarySize(max)}, for example 4MiB`,
  );
}

/** The inverse of `parseSizeInRange`. */
export function formatBinarySize(bytes: number): string {
  if (bytes % MiB === 0) return `${bytes / MiB}MiB`;
  return bytes % KiB === 0 ? `${bytes / KiB}KiB` : `${bytes}B`;
}

const durationUnits = [
  ['d', dayMs],
  ['h', hourMs],
  ['m', minuteMs],
  ['s', 1_000],
] as const;
const maxDurationMs = 36_500 * dayMs;

type DurationUnitPatterns = readonly (readonly [word: RegExp, ms: number])[];

/** The accepted duration units. `M` is not among them, because it could mean months. */
const durationUnitPatterns: DurationUnitPatterns = [
  [/^(?:w|weeks?)$/i, 7 * dayMs],
  [/^(?:d|days?)$/i, dayMs],
  [/^(?:h|hrs?|hours?)$/i, hourMs],
  [/^(?:m|min|mins|[Mm]inutes?)$/, minuteMs],
  [/^(?:s|secs?|seconds?)$/i, 1_000],
  [/^(?:ms|milliseconds?)$/, 1],
];

/** Years and months have their greatest length, so that nothing is destroyed before the calendar period ends. */
const retentionUnitPatterns: DurationUnitPatterns = [
  [/^(?:y|yrs?|years?)$/i, 366 * dayMs],
  [/^(?:mos?|months?)$/i, 31 * dayMs],
  ...durationUnitPatterns,
];

const splitDuration = (text: string): { readonly count: string; readonly unit: string }[] =>
  /^(?:\d{1,10}(?:\.\d{1,9})?\s*[a-z]+[\s,]*)+$/i.test(text)
    ? [...text.matchAll(/([\d.]+)\s*([a-z]+)/gi)].map(([, count = '', unit = '']) => ({ count, unit }))
    : [];

const getUnitMs = (unit: string, patterns: DurationUnitPatterns): number =>
  patterns.find(([pattern]) => pattern.test(unit))?.[1] ?? Number.NaN;

function sumDurationMs(text: string, patterns: DurationUnitPatterns, examples: string): number | InvalidValue {
  const partsMs = splitDuration(text).map(({ count, unit }) => Number(count) * getUnitMs(unit, patterns));
  const durationMs = Math.round(partsMs.reduce((sum, partMs) => sum + partMs, 0));
  return durationMs > 0 && durationMs <= maxDurationMs && durationMs % 1_000 === 0
    ? durationMs
    : new InvalidValue(`is not a valid duration. Use 1s to 36500d, for example ${examples}`);
}

/** Parses a duration such as `7d`, `36h`, `1h30m`, `2 weeks` or `168h0m0s`, and returns milliseconds. */
export const parseDurationMs = (text: string): number | InvalidValue =>
  sumDurationMs(text, durationUnitPatterns, '7d, 36h, 90m or 45s');

/**
 * Rejects an `m` that could mean months. It means minutes only after weeks, days or hours, or before seconds: in
 * `1h30m` and `5m0s`, but not in `6m`, `1y6m` or `6m15d`. Returns null if there is no such `m`.
 */
export function findAmbiguousMinutes(text: string): InvalidValue | null {
  const parts = splitDuration(text);
  const unitsMs = parts.map(({ unit }) => getUnitMs(unit, durationUnitPatterns));
  const ambiguous = parts.find(({ unit }, index) => {
    const followsLargerUnit = (unitsMs[index - 1] ?? 0) > minuteMs;
    const precedesSmallerUnit = (unitsMs[index + 1] ?? Infinity) < minuteMs;
    return unit === 'M' || (unit === 'm' && !followsLargerUnit && !precedesSmallerUnit);
  });
  return ambiguous === undefined
    ? null
    : new InvalidValue(`is ambiguous. Use ${ambiguous.count}min for minutes, or ${ambiguous.count}mo for months`);
}

/** Parses an age at which data is destroyed. Unlike `parseDurationMs`, it accepts `6mo` and `7y`, but not `6m`. */
export const parseRetentionMs = (text: string): number | InvalidValue =>
  findAmbiguousMinutes(text) ?? sumDurationMs(text, retentionUnitPatterns, '7d, 36h, 90min, 6mo or 7y');

/** Like `parseTime`, for a bound of a deletion. An age has the syntax of `parseRetentionMs`. */
export function parseDeletionTime(text: string): string | InvalidValue {
  const age = stripAgeMarkers(text);
  const ageMs = parseRetentionMs(age);
  if (typeof ageMs === 'number') return new Date(Date.now() - ageMs).toISOString();
  return findAmbiguousMinutes(age) ?? parseTime(text);
}

/** Converts `now-1h`, `-1h` and `1h ago` to `1h`. */
const stripAgeMarkers = (text: string): string => text.replace(/^(?:now)?\s*-\s*|\s+ago$/gi, '');

/**
 * Parses an age (`1h` is an hour ago), a date with an optional time, or a Unix timestamp, and returns an ISO 8601
 * string or Unix nanoseconds, both of which the HTTP API accepts. `today` and `yesterday` are the starts of those days. A time without an offset is in `timeZone`, or else local.
 */
export function parseTime(text: string, timeZone?: string): string | InvalidValue {
  const dayOffset = ['today', 'yesterday'].indexOf(text.toLowerCase());
  if (dayOffset >= 0)
    return new Date(getPeriodStartMs(timeZone ?? getLocalTimeZone(), 'd', Date.now(), -dayOffset)).toISOString();
  if (/^now$/i.test(text)) return new Date().toISOString();
  const ageMs = parseDurationMs(stripAgeMarkers(text));
  if (typeof ageMs === 'number') return new Date(Date.now() - ageMs).toISOString();
  // Seconds, milliseconds, microseconds or nanoseconds: times of this century have 10, 13, 16 or 19 digits.
  if (/^(?:\d{10}|\d{13}|\d{16,19})$/.test(text)) return text.length > 16 ? text : text.padEnd(19, '0');
  const [, date = '', time = ' 00:00', zone = ''] =
    /^(\d{4}-\d\d-\d\d)([T ]\d\d:\d\d(?::\d\d(?:[.,]\d+)?)?(?:\s*(Z|UTC|GMT|[+-]\d\d:?\d\d))?)?$/i.exec(text) ?? [];
  const offset = /^[a-z]/i.test(zone) ? 'Z' : zone.replace(/(\d\d):?(\d\d)$/, '$1:$2');
  const timeOfDay = time
    .slice(1, time.length - zone.length)
    .trim()
    .replace(',', '.');
  const isInZone = offset === '' && timeZone !== undefined;
  const timeMs = Date.parse(`${date}T${timeOfDay}${isInZone ? 'Z' : offset}`);
  // JavaScript would parse February 30 as March 2.
  const isValidDate = new Date(date).getUTCDate() === Number(date.slice(-2));
  return Number.isNaN(timeMs) || !isValidDate
    ? new InvalidValue('is not a valid time. Use an age such as 2h, or a timestamp such as "2026-12-21 13:52"')
    : new Date(isInZone ? fromWallMs(timeZone, timeMs) : timeMs).toISOString();
}

/** The inverse of `parseDurationMs`. Uses the largest unit that divides the value exactly. */
export const formatDurationFlag = (durationMs: number): string => formatInLargestUnit(durationMs, durationUnits);

/** The inverse of `parseRetentionMs`. */
export const formatRetentionFlag = (ageMs: number): string => formatDurationFlag(ageMs).replace(/m$/, 'min');

const byteUnits = [
  ['TB', 1e12],
  ['TiB', 1024 ** 4],
  ['GB', 1e9],
  ['GiB', 1024 ** 3],
  ['MB', 1e6],
  ['MiB', MiB],
  ['KB', 1e3],
  ['KiB', KiB],
  ['B', 1],
] as const;
const minStorageBytes = 1e6;
const maxStorageBytes = 1e15;

/** Parses a storage size with an optional decimal or binary unit: `50GB`, `500MB`, `2GiB`, `1000000`. */
export function parseStorageSize(text: string): number | InvalidValue {
  const bytes = parseByteQuantity(text);
  return bytes instanceof InvalidValue || (bytes >= minStorageBytes && bytes <= maxStorageBytes)
    ? bytes
    : new InvalidValue('is not a valid size. Use 1MB to 1000TB, for example 50GB, 500MB or 2GiB');
}

/**
 * Parses a percentage of the disk or a byte count: `5%`, `500MB`. A byte count is capped at half of the disk, so that a
 * node on a small disk still accepts data.
 */
export function parseFreeSpace(text: string): FreeSpaceThreshold | InvalidValue {
  const percent = /^\d{1,2}(?:\.\d+)?\s*%$/.test(text) ? Number.parseFloat(text) : null;
  if (percent !== null && percent <= 50) return { percent, bytes: Number.POSITIVE_INFINITY };
  const bytes = parseStorageSize(text);
  if (typeof bytes === 'number') return { percent: 50, bytes };
  return bytes.reason.startsWith('is ambiguous')
    ? bytes
    : new InvalidValue(
        'is not a valid amount of free space. Use 0% to 50% of the disk, or a size such as 500MB or 2GiB',
      );
}

/** The inverse of `parseStorageSize`. Uses the largest unit that divides the value exactly. */
export const formatStorageSize = (bytes: number): string => formatInLargestUnit(bytes, byteUnits);

function formatInLargestUnit(value: number, units: readonly (readonly [name: string, size: number])[]): string {
  const [name, size] = units.find(([, unit]) => value % unit === 0) ?? ['', 1];
  return `${value / size}${name}`;
}

export function parseAddress(text: string): Address | InvalidValue {
  return parseHostPort(text) ?? new InvalidValue('is not a valid address. Use HOST:PORT, for example 127.0.0.1:4318');
}

export function parseHost(text: string): string | InvalidValue {
  const host = parseHostPort(/:.*:/.test(text) ? `[${text}]:1` : `${text}:1`)?.host;
  if (host === undefined)
    return new InvalidValue('is not a valid host. Use a hostname or IP address without a port, for example 10.0.0.1');
  return isWildcard(host)
    ? new InvalidValue('is a wildcard address. Use a hostname or IP address at which this node can be reached')
    : host;
}

/** Parses host names in the form that a Host header is compared in: lowercase, without a port or a trailing dot. */
export function parseHostNameList(text: string): readonly string[] | InvalidValue {
  const names = splitList(text.toLowerCase()).map((host) => host.replace(/\.?(?::\d+)?$/, ''));
  return names.length > 0 && names.every((name) => /^[a-z\d][\w.-]*$/.test(name))
    ? names
    : new InvalidValue(
        'is not a valid list of host names. Use names without a scheme or wildcards, for example traces.example.com',
      );
}

/**
 * Splits a list whose items contain no spaces. Tolerates the spaces, newlines and trailing commas that scripts and YAML
 * add.
 */
export const splitList = (text: string): string[] => text.split(/[\s,;\uFF0C]+/).filter((part) => part !== '');

export function parseCluster(text: string): ReadonlyMap<string, Address> | InvalidValue {
  const syntaxError =
    'is not a valid list of nodes. Use ID=HOST:PORT,..., for example n1=127.0.0.1:4319,n2=127.0.0.1:4329,n3=127.0.0.1:4339';
  const members = new Map<string, Address>();
  const addresses = new Set<string>();
  for (const part of splitList(text)) {
    const [id = '', address = '', ...extra] = part.split('=');
    const parsed = parseHostPort(address);
    if (!isNodeId(id) || parsed === null || parsed.port === 0 || extra.length > 0) return new InvalidValue(syntaxError);
    if (members.has(id)) return new InvalidValue(`lists ${id} twice. List each node once`);
    if (addresses.has(address))
      return new InvalidValue(`assigns the address ${address} to two nodes. Each node needs a unique address`);
    members.set(id, parsed);
    addresses.add(address);
  }
  if (members.size === 0) return new InvalidValue(syntaxError);
  const wildcardMember = [...members].find(([, { host }]) => members.size > 1 && isWildcard(host));
  if (wildcardMember !== undefined)
    return new InvalidValue(
      `assigns the wildcard address ${wildcardMember[1].host} to ${wildcardMember[0]}. Use a hostname or IP address that the other nodes can reach`,
    );
  if (members.size > limits.votersMax) {
    return new InvalidValue(`lists ${members.size} nodes, but the maximum is ${limits.votersMax}. Use three or five`);
  }
  return members;
}

/**
 * Parses `ID=HOST,...`, where a node may have several hosts. Ports are ignored, so that the value of `--cluster` is
 * accepted.
 */
export function parseNodeHosts(text: string): ReadonlyMap<string, readonly string[]> | InvalidValue {
  const syntaxError = new InvalidValue(
    'is not a valid list of nodes. Use ID=HOST,..., for example n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3',
  );
  const hosts = new Map<string, readonly string[]>();
  for (const part of splitList(text)) {
    const [id = '', address = '', ...extra] = part.split('=');
    const host = parseHostPort(address)?.host ?? parseHost(address);
    if (!isNodeId(id) || host instanceof InvalidValue || extra.length > 0) return syntaxError;
    hosts.set(id, [...(hosts.get(id) ?? []), host]);
  }
  return hosts.size > 0 ? hosts : syntaxError;
}

/**
 * Splits a list of items that may contain spaces, at commas and newlines. Removes the brackets, dashes, quotes and
 * comments of a JSON or YAML list, because a name that kept them would silently match nothing. A trailing comment with
 * a comma is kept, because it may hide further items.
 */
export const splitItems = (text: string): string[] =>
  text
    .replaceAll(/^[ \t]*# .*[\r\n]|\s# [^,\r\n]+$/gm, '')
    .trim()
    .replace(/^\[\s*(\S.*?)\s*\]$/s, '$1')
    .split(/\s*[,\r\n]\s*/)
    .map((item) => item.replace(/^-\s+/, '').replace(/^(["'])(.*)\1$|^[\u2018-\u201F](.*)[\u2018-\u201F]$/, '$2$3'));

/** Returns a warning for each unusual name, in the form of `Setting.diagnose`. */
export const diagnoseNames = (names: readonly string[]): string[] =>
  names.flatMap((name) => {
    const problem = findNameProblem(name);
    return problem === null ? [] : `matches ${JSON.stringify(name)} literally: it ${problem.reason}`;
  });

/** A template renders an empty list as `[]`. */
const splitAttributeNames = (text: string): string[] => (text === '[]' ? [] : splitItems(text));
const stripWildcard = (name: string): string => name.replace(/(?<=.)[.:\s]?\*$/, '');

/** Parses a list of attribute names. `user.*` matches all names that start with `user.`. */
function parseAttributeNames(text: string): readonly string[] | InvalidValue {
  const names = splitAttributeNames(text);
  const advice = 'Use comma-separated keys or prefixes ending in `*`, for example user.email,card.*';
  if (!names.every((name) => /^[^*]+\*?$/.test(name)) || names.includes('.*'))
    return new InvalidValue(`is not a valid list of attribute keys. ${advice}`);
  for (const name of names) {
    const problem = findNameProblem(stripWildcard(name));
    if (problem?.isPlausible === false)
      return new InvalidValue(`has the key ${JSON.stringify(name)}, which ${problem.reason}. ${advice}`);
  }
  return names;
}

/** Creates the setting for an optional list of attribute names. */
export const createAttributeNamesSetting = (description: string) =>
  ({
    kind: 'list',
    placeholder: 'KEY,...',
    description,
    parse: parseAttributeNames,
    diagnose: (text: string) => diagnoseNames(splitAttributeNames(text).map(stripWildcard)),
    default: '<none>',
  }) as const;

/** Parses origins, and normalizes them as browsers do: lowercase, without a path or the default port. */
export function parseOrigins(text: string): readonly string[] | InvalidValue {
  const origins = splitList(text).map(parseOrigin);
  const validOrigins = origins.filter((origin) => origin !== null);
  return validOrigins.length === origins.length && validOrigins.length > 0
    ? validOrigins
    : new InvalidValue(
        'is not a valid list of origins. Use * or comma-separated origins, for example https://shop.example,http://localhost:8080',
      );
}

function parseOrigin(text: string): string | null {
  if (text === '*') return text;
  if (!/^[a-z][a-z0-9+.-]*:\/\/[^/?#@*\s]+\/?$/i.test(text) || !URL.canParse(text)) return null;
  const { protocol, host } = new URL(text);
  return `${protocol}//${host}`;
}

export function parseUrl(input: string): string | InvalidValue {
  // Also accept HOST:PORT, as the node flags do.
  const [host = ''] = input.split('/');
  const text = parseHostPort(host) === null ? input : `http://${input}`;
  const protocol = URL.parse(text)?.protocol;
  return protocol === 'http:' || protocol === 'https:'
    ? text.replace(/\/+$/, '')
    : new InvalidValue('is not a valid URL. Use an HTTP or HTTPS URL, for example http://127.0.0.1:4318');
}

/** Compiles a glob that matches whole names, in which `*` matches any characters. */
export function parseGlob(text: string): RegExp | InvalidValue {
  if (!/[^*]/.test(text))
    return new InvalidValue(
      'is not a valid pattern. Use a name with optional wildcards, for example spiffe://mesh/*/quorate',
    );
  const literals = text.split('*').map((part) => RegExp.escape(part));
  return new RegExp(`^${literals.join('.*')}$`, 's');
}
