/** The flags for the limits that an operator can configure. */
import { type ClientLimits, limits, settableLimits } from '../common/limits.ts';
import { KiB, MiB } from '../common/units.ts';
import { formatSize, parseDurationMs, parseCount, parseSize, type NumberRange } from './flag-values.ts';
import { ConfigError, type InvalidValue, type Settings } from './settings.ts';

/** Converts `requestBytesMax` to `request-bytes-max`. */
export const toLimitFlagName = (name: string): string =>
  name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);

/** Creates the setting for a numeric limit. A limit in milliseconds also accepts a duration such as `30s`. */
function createCountLimitSetting(name: keyof ClientLimits, range: NumberRange, description: string) {
  const parse = (text: string): number | InvalidValue => {
    const durationMs = name.endsWith('Ms') ? parseDurationMs(text) : null;
    return parseCount(typeof durationMs === 'number' ? String(durationMs) : text, range);
  };
  return { placeholder: 'NUMBER', description, parse, default: String(limits[name]) };
}
function createSizeLimitSetting(name: keyof ClientLimits, range: NumberRange, description: string) {
  const parse = (text: string): number | InvalidValue => parseSize(text, range);
  return { placeholder: 'SIZE', description, parse, default: formatSize(limits[name]) };
}

export const limitSettings = {
  'request-bytes-max': createSizeLimitSetting(
    'requestBytesMax',
    { min: 64 * KiB, max: 512 * MiB },
    'Size of one request, before and after decompression. At most two thirds of --admission-bytes-max.',
  ),
  'inflation-ratio-max': createCountLimitSetting(
    'inflationRatioMax',
    { min: 2, max: 10_000 },
    'How many times its own size a compressed request may grow. Up to 1 MiB is always allowed.',
  ),
  'admission-bytes-max': createSizeLimitSetting(
    'admissionBytesMax',
    { min: MiB, max: 4096 * MiB },
    'Memory for all requests in progress. Further requests are answered 503.',
  ),
  'headers-timeout-ms': createCountLimitSetting(
    'headersTimeoutMs',
    { min: 100, max: 600_000 },
    'The headers of a request must arrive within this many milliseconds.',
  ),
  'request-timeout-ms': createCountLimitSetting(
    'requestTimeoutMs',
    { min: 100, max: 600_000 },
    'A whole request must arrive within this many milliseconds.',
  ),
  'connections-per-source-max': createCountLimitSetting(
    'connectionsPerSourceMax',
    { min: 1, max: 65_536 },
    'Connections from one remote address, for HTTP and gRPC separately.',
  ),
  'span-bytes-max': createSizeLimitSetting(
    'spanBytesMax',
    { min: KiB, max: limits.spanBytesMax },
    'Size of one span, and of its resource and scope together. Larger spans are rejected.',
  ),
  'any-value-depth-max': createCountLimitSetting(
    'anyValueDepthMax',
    { min: 1, max: 100 },
    'Nesting of lists and maps in an attribute value.',
  ),
  'attributes-max': createCountLimitSetting(
    'attributesMax',
    { min: 1, max: 1_000_000 },
    'Attributes of one span, event, link, resource or scope.',
  ),
  'events-max': createCountLimitSetting('eventsMax', { min: 0, max: 1_000_000 }, 'Events of one span.'),
  'links-max': createCountLimitSetting('linksMax', { min: 0, max: 1_000_000 }, 'Links of one span.'),
  'fields-max': createCountLimitSetting(
    'fieldsMax',
    { min: 100, max: 10_000_000 },
    'Protobuf fields of one span, resource or scope, with nested ones.',
  ),
  'key-bytes-max': createSizeLimitSetting(
    'keyBytesMax',
    { min: 128, max: limits.spanBytesMax },
    'Length of an attribute key.',
  ),
  'value-bytes-max': createSizeLimitSetting(
    'valueBytesMax',
    { min: 128, max: limits.spanBytesMax },
    'Size of an attribute value in protobuf.',
  ),
  'shared-ratio-max': createCountLimitSetting(
    'sharedRatioMax',
    { min: 1, max: 10_000 },
    'Each scope is stored with a copy of its resource. All copies together may have this many times the size of the request.',
  ),
  'spans-per-request-max': createCountLimitSetting(
    'spansPerRequestMax',
    { min: 1, max: 10_000_000 },
    'Spans of one request. Further spans are rejected.',
  ),
  'lookup-blocks-max': createCountLimitSetting(
    'lookupBlocksMax',
    { min: 1, max: 100_000 },
    'Blocks of the log that one answer to a lookup reads. The rest of the trace is on further pages.',
  ),
  'lookup-bytes-max': createSizeLimitSetting(
    'lookupBytesMax',
    { min: 64 * KiB, max: 256 * MiB },
    'Size of the spans in one answer to a lookup.',
  ),
  'scrub-bytes-per-second': createSizeLimitSetting(
    'scrubBytesPerSecond',
    { min: 0, max: 1024 * MiB },
    'How much of its log the node reads in a second to find and repair damage. 0 turns this off.',
  ),
} as const satisfies Settings;

/** Applies the defaults, and checks that the limits are consistent with each other. Throws ConfigError. */
export function resolveLimits(values: Partial<Record<string, unknown>>): ClientLimits {
  const getValue = (name: keyof ClientLimits): unknown => values[toLimitFlagName(name)] ?? limits[name];
  const resolved = Object.fromEntries(settableLimits.map((name) => [name, getValue(name)])) as ClientLimits;
  if (resolved.requestBytesMax * 1.5 > resolved.admissionBytesMax) {
    throw new ConfigError(
      `--request-bytes-max: ${formatSize(resolved.requestBytesMax)} is more than two thirds of --admission-bytes-max ` +
        `${formatSize(resolved.admissionBytesMax)}. Lower the first or raise the second.`,
    );
  }
  if (resolved.headersTimeoutMs > resolved.requestTimeoutMs) {
    throw new ConfigError(
      `--headers-timeout-ms: ${resolved.headersTimeoutMs} is more than --request-timeout-ms ${resolved.requestTimeoutMs}. Lower the first or raise the second.`,
    );
  }
  return resolved;
}
