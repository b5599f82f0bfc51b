/** The limits that an operator can set, as flags. */
import { type ClientLimits, limits, settableLimits } from '../common/limits.ts';
import { KiB, MiB } from '../common/units.ts';
import { formatSize, parseAge, parseCount, parseSize, type Range } from './flag-values.ts';
import { ConfigError, type Refusal, type Settings } from './settings.ts';

/** `requestBytesMax` -> `request-bytes-max`. */
export const limitFlag = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);

/** The setting of a limit that is a number, or, below, a size. Its flag is `limitFlag(name)`. */
function countLimit(name: keyof ClientLimits, range: Range, description: string) {
  const parse = (text: string): number | Refusal => {
    const ageMs = name.endsWith('Ms') ? parseAge(text) : null;
    return parseCount(typeof ageMs === 'number' ? String(ageMs) : text, range);
  };
  return { placeholder: 'NUMBER', description, parse, default: String(limits[name]) };
}
function sizeLimit(name: keyof ClientLimits, range: Range, description: string) {
  const parse = (text: string): number | Refusal => parseSize(text, range);
  return { placeholder: 'SIZE', description, parse, default: formatSize(limits[name]) };
}

export const limitSettings = {
  'request-bytes-max': sizeLimit(
    'requestBytesMax',
    { least: 64 * KiB, most: 512 * MiB },
    'Size of one request, before and after decompression. At most two thirds of --admission-bytes-max.',
  ),
  'inflation-ratio-max': countLimit(
    'inflationRatioMax',
    { least: 2, most: 10_000 },
    'How many times its own size a compressed request may grow. Up to 1 MiB is always allowed.',
  ),
  'admission-bytes-max': sizeLimit(
    'admissionBytesMax',
    { least: MiB, most: 4096 * MiB },
    'Memory for all requests in progress. Further requests are answered 503.',
  ),
  'headers-timeout-ms': countLimit(
    'headersTimeoutMs',
    { least: 100, most: 600_000 },
    'The headers of a request must arrive within this many milliseconds.',
  ),
  'request-timeout-ms': countLimit(
    'requestTimeoutMs',
    { least: 100, most: 600_000 },
    'A whole request must arrive within this many milliseconds.',
  ),
  'connections-per-source-max': countLimit(
    'connectionsPerSourceMax',
    { least: 1, most: 65_536 },
    'Connections from one remote address, for HTTP and gRPC separately.',
  ),
  'span-bytes-max': sizeLimit(
    'spanBytesMax',
    { least: KiB, most: limits.spanBytesMax },
    'Size of one span, and of its resource and scope together. Larger spans are rejected.',
  ),
  'any-value-depth-max': countLimit(
    'anyValueDepthMax',
    { least: 1, most: 100 },
    'Nesting of lists and maps in an attribute value.',
  ),
  'attributes-max': countLimit(
    'attributesMax',
    { least: 1, most: 1_000_000 },
    'Attributes of one span, event, link, resource or scope.',
  ),
  'events-max': countLimit('eventsMax', { least: 0, most: 1_000_000 }, 'Events of one span.'),
  'links-max': countLimit('linksMax', { least: 0, most: 1_000_000 }, 'Links of one span.'),
  'fields-max': countLimit(
    'fieldsMax',
    { least: 100, most: 10_000_000 },
    'Protobuf fields of one span, resource or scope, with nested ones.',
  ),
  'key-bytes-max': sizeLimit('keyBytesMax', { least: 128, most: limits.spanBytesMax }, 'Length of an attribute key.'),
  'value-bytes-max': sizeLimit(
    'valueBytesMax',
    { least: 128, most: limits.spanBytesMax },
    'Size of an attribute value in protobuf.',
  ),
  'shared-ratio-max': countLimit(
    'sharedRatioMax',
    { least: 1, most: 10_000 },
    'Each scope is stored with a copy of its resource. All copies together may have this many times the size of the request.',
  ),
  'spans-per-request-max': countLimit(
    'spansPerRequestMax',
    { least: 1, most: 10_000_000 },
    'Spans of one request. Further spans are rejected.',
  ),
  'lookup-blocks-max': countLimit(
    'lookupBlocksMax',
    { least: 1, most: 100_000 },
    'Blocks of the log that one answer to a lookup reads. The rest of the trace is on further pages.',
  ),
  'lookup-bytes-max': sizeLimit(
    'lookupBytesMax',
    { least: 64 * KiB, most: 256 * MiB },
    'Size of the spans in one answer to a lookup.',
  ),
  'scrub-bytes-per-second': sizeLimit(
    'scrubBytesPerSecond',
    { least: 0, most: 1024 * MiB },
    'How much of its log the node reads in a second to find and repair damage. 0 turns this off.',
  ),
} as const satisfies Settings;

/** The settable limits, checked against one another. */
export function limitsOf(values: Partial<Record<string, unknown>>): ClientLimits {
  const valueOf = (name: keyof ClientLimits): unknown => values[limitFlag(name)] ?? limits[name];
  const set = Object.fromEntries(settableLimits.map((name) => [name, valueOf(name)])) as ClientLimits;
  if (set.requestBytesMax * 1.5 > set.admissionBytesMax) {
    throw new ConfigError(
      `--request-bytes-max: ${formatSize(set.requestBytesMax)} is more than two thirds of --admission-bytes-max ` +
        `${formatSize(set.admissionBytesMax)}. Lower the first or raise the second.`,
    );
  }
  if (set.headersTimeoutMs > set.requestTimeoutMs) {
    throw new ConfigError(
      `--headers-timeout-ms: ${set.headersTimeoutMs} is more than --request-timeout-ms ${set.requestTimeoutMs}. Lower the first or raise the second.`,
    );
  }
  return set;
}
