/** What the value of a flag may be: a size, an age, an address, and so on, from text and back. */
import { type FreeSpaceMin, limits } from '../common/limits.ts';
import { dayMs, hourMs, KiB, MiB, minuteMs } from '../common/units.ts';
import { isWildcard } from '../platform/hosts.ts';
import { type Address, addressIn } from '../platform/pipe.ts';
import { isNodeId } from '../raft/types.ts';
import { Refusal } from './settings.ts';

export function parseChoice<Choice extends string>(text: string, choices: readonly Choice[]): Choice | Refusal {
  return (
    choices.find((choice) => choice === text.toLowerCase()) ??
    new Refusal(`is not allowed. Use one of ${choices.join(', ')}`)
  );
}

const yes = ['', 'true', 'yes', 'on', '1', 'y', 't', 'enabled'];
const no = ['false', 'no', 'off', '0', 'n', 'f', 'disabled'];

/** A switch: a flag without a value. In the environment and in a file it has one. */
export function parseBare(name: string): (text: string) => boolean | Refusal {
  return (text) => {
    const word = text.toLowerCase();
    if (yes.includes(word)) return true;
    return no.includes(word) ? false : new Refusal(`is not allowed. Use --${name} alone, or with true or false`);
  };
}

export function parseNodeId(text: string): string | Refusal {
  return isNodeId(text)
    ? text
    : new Refusal('is not a node id. Use at most 63 letters, digits, dots, dashes and underscores, for example n1');
}

export interface Range {
  readonly least: number;
  readonly most: number;
}

export function parseCount(text: string, { least, most }: Range): number | Refusal {
  const value = /^\d{1,12}$/.test(text) ? Number(text) : Number.NaN;
  return value >= least && value <= most
    ? value
    : new Refusal(`is not allowed. Use a whole number from ${least} to ${most}`);
}

const powers = ['', 'k', 'm', 'g', 't', 'p'];

/** Bytes as people write them: `1000000`, `20GB`, `20 gb`, `1.5TiB`, `20Gi`. NaN for anything else. */
function bytesIn(text: string): number | Refusal {
  const [, number = '', prefix = '', i, b] = /^(\d{1,15}(?:\.\d{1,9})?)\s*([kmgtp]?)(i?)(b|bytes?)?$/i.exec(text) ?? [];
  // Kubernetes and Docker disagree about `20G`.
  if (prefix !== '' && i === '' && b === undefined) {
    const [decimal, binary] = ['B', 'iB'].map((end) => number + prefix.toUpperCase() + end);
    return new Refusal(`can mean ${decimal} or ${binary}. Write one of them`);
  }
  if (number === '' || (prefix === '' && i !== '')) return Number.NaN;
  return Math.round(Number(number) * (i === '' ? 1000 : 1024) ** powers.indexOf(prefix.toLowerCase()));
}

/** Bytes within a range: `65536`, `64KiB`, `4MiB`. */
export function parseSize(text: string, { least, most }: Range): number | Refusal {
  const value = bytesIn(text);
  if (value instanceof Refusal || (value >= least && value <= most)) return value;
  return new Refusal(`is not a size. Use ${formatSize(least)} to ${formatSize(most)}, for example 4MiB`);
}

/** The inverse of `parseSize`. */
export function formatSize(bytes: number): string {
  if (bytes % MiB === 0) return `${bytes / MiB}MiB`;
  return bytes % KiB === 0 ? `${bytes / KiB}KiB` : `${bytes}B`;
}

const ageUnits = [
  ['d', dayMs],
  ['h', hourMs],
  ['m', minuteMs],
  ['s', 1_000],
] as const;
const ageMsMax = 36_500 * dayMs;

/** `M` alone is missing: it would be months to some. */
const ageWords: readonly (readonly [word: RegExp, ms: number])[] = [
  [/^(?:w|weeks?)$/i, 7 * dayMs],
  [/^(?:d|days?)$/i, dayMs],
  [/^(?:h|hrs?|hours?)$/i, hourMs],
  [/^(?:m|min|mins|[Mm]inutes?)$/, minuteMs],
  [/^(?:s|secs?|seconds?)$/i, 1_000],
  [/^(?:ms|milliseconds?)$/, 1],
];

/** Milliseconds, of text with units: `7d`, `36h`, `1h30m`, `2 weeks`, `168h0m0s`. */
export function parseAge(text: string): number | Refusal {
  const isAge = /^(?:\d{1,10}(?:\.\d{1,9})?\s*[a-z]+[\s,]*)+$/i.test(text);
  const parts = isAge ? [...text.matchAll(/([\d.]+)\s*([a-z]+)/gi)] : [];
  const partsMs = parts.map(
    ([, number, unit = '']) => Number(number) * (ageWords.find(([word]) => word.test(unit))?.[1] ?? Number.NaN),
  );
  const ageMs = Math.round(partsMs.reduce((sum, one) => sum + one, 0));
  return ageMs > 0 && ageMs <= ageMsMax && ageMs % 1_000 === 0
    ? ageMs
    : new Refusal('is not an age. Use 1s to 36500d, for example 7d, 36h, 90m or 45s');
}

/**
 * A point in time for the API of a node, from an age (`1h`: an hour ago), from a date with or without a time, or from a
 * number since 1970. Without a time zone it is a time of this machine.
 */
export function parseTime(text: string): string | Refusal {
  if (/^now$/i.test(text)) return new Date().toISOString();
  const ageMs = parseAge(text.replace(/^(?:now)?\s*-\s*|\s+ago$/gi, ''));
  if (typeof ageMs === 'number') return new Date(Date.now() - ageMs).toISOString();
  // Seconds, milliseconds, microseconds or nanoseconds: times of this century have 10, 13, 16 or 19 digits.
  if (/^(?:\d{10}|\d{13}|\d{16,19})$/.test(text)) return text.length > 16 ? text : text.padEnd(19, '0');
  const [, day = '', time = ' 00:00', zone = ''] =
    /^(\d{4}-\d\d-\d\d)([T ]\d\d:\d\d(?::\d\d(?:[.,]\d+)?)?(?:\s*(Z|UTC|GMT|[+-]\d\d:?\d\d))?)?$/i.exec(text) ?? [];
  const offset = /^[a-z]/i.test(zone) ? 'Z' : zone.replace(/(\d\d):?(\d\d)$/, '$1:$2');
  const clock = time
    .slice(1, time.length - zone.length)
    .trim()
    .replace(',', '.');
  const ms = Date.parse(`${day}T${clock}${offset}`);
  return Number.isNaN(ms)
    ? new Refusal('is not a time. Use an age, for example 90m, or a time, for example "2026-12-21 13:52"')
    : new Date(ms).toISOString();
}

/** The inverse of `parseAge`, in the largest unit that leaves no rest. */
export const formatAge = (ageMs: number): string => inUnits(ageMs, ageUnits);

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
const keptBytesMin = 1e6;
const keptBytesMax = 1e15;

/** Bytes, with or without a unit, decimal or binary: `50GB`, `500MB`, `2GiB`, `1000000`. */
export function parseBytes(text: string): number | Refusal {
  const bytes = bytesIn(text);
  return bytes instanceof Refusal || (bytes >= keptBytesMin && bytes <= keptBytesMax)
    ? bytes
    : new Refusal('is not a number of bytes. Use 1MB to 1000TB, for example 50GB, 500MB or 2GiB');
}

/**
 * A percentage of the disk, or bytes: `5%`, `500MB`. Bytes never mean more than half of the disk, so that a node on a
 * small disk still takes data.
 */
export function parseFreeSpace(text: string): FreeSpaceMin | Refusal {
  const percent = /^\d{1,2}(?:\.\d+)?\s*%$/.test(text) ? Number.parseFloat(text) : null;
  if (percent !== null && percent <= 50) return { percent, bytes: Number.POSITIVE_INFINITY };
  const bytes = parseBytes(text);
  if (typeof bytes === 'number') return { percent: 50, bytes };
  return bytes.sentence.startsWith('can mean')
    ? bytes
    : new Refusal('is not an amount of free space. Use 0% to 50% of the disk, or bytes, for example 500MB or 2GiB');
}

/** The inverse of `parseBytes`, in the largest unit that leaves no rest. */
export const formatBytes = (bytes: number): string => inUnits(bytes, byteUnits);

function inUnits(value: number, units: readonly (readonly [name: string, size: number])[]): string {
  const [name, size] = units.find(([, unit]) => value % unit === 0) ?? ['', 1];
  return `${value / size}${name}`;
}

export function parseAddress(text: string): Address | Refusal {
  return addressIn(text) ?? new Refusal('is not an address. Use HOST:PORT, for example 127.0.0.1:4318');
}

export function parseHost(text: string): string | Refusal {
  const host = addressIn(/:.*:/.test(text) ? `[${text}]:1` : `${text}:1`)?.host;
  if (host === undefined)
    return new Refusal('is not a host. Use a name or an address without a port, for example 10.0.0.1');
  return isWildcard(host)
    ? new Refusal('is only for listening. Use a name or an address where others reach this node')
    : host;
}

/** The parts of a list whose parts have no spaces. Scripts and YAML put spaces, line ends and a last comma there. */
export const partsOf = (text: string): string[] => text.split(/[\s,;]+/).filter((part) => part !== '');

export function parseCluster(text: string): ReadonlyMap<string, Address> | Refusal {
  const example =
    'is not a list of nodes. Use ID=HOST:PORT,..., for example n1=127.0.0.1:4319,n2=127.0.0.1:4329,n3=127.0.0.1:4339';
  const members = new Map<string, Address>();
  const addresses = new Set<string>();
  for (const part of partsOf(text)) {
    const [id = '', address = '', ...more] = part.split('=');
    const parsed = parseAddress(address);
    if (parseNodeId(id) instanceof Refusal || parsed instanceof Refusal || parsed.port === 0 || more.length > 0) {
      return new Refusal(example);
    }
    if (members.has(id)) return new Refusal(`lists ${id} twice. List each node once`);
    if (addresses.has(address))
      return new Refusal(`gives the address ${address} to two nodes. Each node needs its own`);
    members.set(id, parsed);
    addresses.add(address);
  }
  if (members.size === 0) return new Refusal(example);
  const unreachable = [...members].find(([, { host }]) => members.size > 1 && isWildcard(host));
  if (unreachable !== undefined)
    return new Refusal(
      `gives ${unreachable[0]} the host ${unreachable[1].host}, where no other node reaches it. Use its name or address`,
    );
  if (members.size > limits.votersMax) {
    return new Refusal(`lists ${members.size} nodes, and a cluster has at most ${limits.votersMax}. Use three or five`);
  }
  return members;
}

/**
 * The hosts of nodes, from `ID=HOST,...`. A node may have several. A port is ignored, so that the value of --cluster can be
 * given.
 */
export function parseNodeHosts(text: string): ReadonlyMap<string, readonly string[]> | Refusal {
  const hosts = new Map<string, readonly string[]>();
  for (const part of partsOf(text)) {
    const [id = '', address = '', ...more] = part.split('=');
    const host = addressIn(address)?.host ?? parseHost(address);
    if (parseNodeId(id) instanceof Refusal || host instanceof Refusal || more.length > 0)
      return new Refusal('is not a list of nodes. Use ID=HOST,..., for example n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3');
    hosts.set(id, [...(hosts.get(id) ?? []), host]);
  }
  return hosts.size > 0 ? hosts : new Refusal('is not a list of nodes. Use ID=HOST,..., for example n1=10.0.0.1');
}

/** Names of attributes. `user.*` stands for all names that begin with `user.`. */
export function parseAttributeNames(text: string): readonly string[] | Refusal {
  const names = text.split(',').map((part) => part.trim());
  return names.every((name) => /^[^*]+\*?$/.test(name))
    ? names
    : new Refusal('is not KEY,KEY,... Use names of attributes, or beginnings with `*`, for example user.email,card.*');
}

/** Origins as browsers write them: without a path, in lower case, and without the default port. */
export function parseOrigins(text: string): readonly string[] | Refusal {
  const origins = partsOf(text).map(originIn);
  const known = origins.filter((origin) => origin !== null);
  return known.length === origins.length && known.length > 0
    ? known
    : new Refusal('is not ORIGIN,ORIGIN,... or *, for example https://shop.example,http://localhost:8080');
}

function originIn(text: string): string | null {
  if (text === '*') return text;
  if (!/^[a-z][a-z0-9+.-]*:\/\/[^/?#@*\s]+\/?$/i.test(text) || !URL.canParse(text)) return null;
  const { protocol, host } = new URL(text);
  return `${protocol}//${host}`;
}

export function parseUrl(given: string): string | Refusal {
  // HOST:PORT is accepted, too, as in the flags of a node.
  const [host = ''] = given.split('/');
  const text = addressIn(host) === null ? given : `http://${given}`;
  const refusal = new Refusal('is not an HTTP address. Use for example http://127.0.0.1:4318');
  if (!URL.canParse(text)) return refusal;
  const { protocol } = new URL(text);
  return protocol === 'http:' || protocol === 'https:' ? text.replace(/\/+$/, '') : refusal;
}

/** A pattern for whole names, in which `*` stands for any text. */
export function parsePattern(text: string): RegExp | Refusal {
  if (!/[^*]/.test(text)) return new Refusal('is not a pattern. Use for example spiffe://mesh/*/quorate');
  return new RegExp(
    `^${text
      .split('*')
      .map((part) => RegExp.escape(part))
      .join('.*')}$`,
    's',
  );
}
