/** The flags for the limits that an operator can configure. */
import { type ClientLimits, limits, settableLimits } from '../common/limits.ts';
import { dayMs, KiB, MiB } from '../common/units.ts';
import { formatBinarySize, parseDurationMs, parseCount, parseSizeInRange, type NumberRange } from './flag-values.ts';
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
  return { kind: 'scalar' as const, placeholder: 'NUMBER', description, parse, default: String(limits[name]) };
}
function createSizeLimitSetting(name: keyof ClientLimits, range: NumberRange, description: string) {
  const parse = (text: string): number | InvalidValue => parseSizeInRange(text, range);
  return { kind: 'scalar' as const, placeholder: 'SIZE', description, parse, default: formatBinarySize(limits[name]) };
}

export const limitSettings = {
  'request-bytes-max': createSizeLimitSetting(
    'requestBytesMax',
    { min: 64 * KiB, max: 512 * MiB },
    'Maximum request size after decompression. Must not exceed two thirds of --admission-bytes-max.',
  ),
  'inflation-ratio-max': createCountLimitSetting(
    'inflationRatioMax',
    { min: 0, max: 10_000 },
    'Maximum decompression ratio of a request, or 0 for no limit. Requests that decompress to 1 MiB or less are always allowed. Real exports can exceed a ratio of 100, for example if many spans have the same stack trace.',
  ),
  'admission-bytes-max': createSizeLimitSetting(
    'admissionBytesMax',
    { min: MiB, max: 4096 * MiB },
    'Memory budget for all requests in progress. Requests that would exceed the budget are rejected with status 503.',
  ),
  'headers-timeout-ms': createCountLimitSetting(
    'headersTimeoutMs',
    { min: 100, max: 600_000 },
    'Timeout for receiving the request headers, in milliseconds.',
  ),
  'request-timeout-ms': createCountLimitSetting(
    'requestTimeoutMs',
    { min: 100, max: 600_000 },
    'Timeout for receiving an entire request, in milliseconds.',
  ),
  'connections-per-source-max': createCountLimitSetting(
    'connectionsPerSourceMax',
    { min: 1, max: 65_536 },
    'Maximum number of connections per remote address, counted separately for HTTP and gRPC.',
  ),
  'span-bytes-max': createSizeLimitSetting(
    'spanBytesMax',
    { min: KiB, max: limits.spanBytesMax },
    'Maximum size of a span. The same limit applies separately to the combined size of its resource and scope. Larger spans are rejected.',
  ),
  'any-value-depth-max': createCountLimitSetting(
    'anyValueDepthMax',
    { min: 1, max: 100 },
    'Maximum nesting depth of arrays and maps in an attribute value.',
  ),
  'attributes-max': createCountLimitSetting(
    'attributesMax',
    { min: 1, max: 1_000_000 },
    'Maximum number of attributes per span, event, link, resource or scope.',
  ),
  'events-max': createCountLimitSetting('eventsMax', { min: 0, max: 1_000_000 }, 'Maximum number of events per span.'),
  'links-max': createCountLimitSetting('linksMax', { min: 0, max: 1_000_000 }, 'Maximum number of links per span.'),
  'fields-max': createCountLimitSetting(
    'fieldsMax',
    { min: 100, max: 10_000_000 },
    'Maximum number of protobuf fields per span, resource or scope, including nested fields.',
  ),
  'key-bytes-max': createSizeLimitSetting(
    'keyBytesMax',
    { min: 128, max: limits.spanBytesMax },
    'Maximum size of an attribute key.',
  ),
  'value-bytes-max': createSizeLimitSetting(
    'valueBytesMax',
    { min: 128, max: limits.spanBytesMax },
    'Maximum size of a protobuf-encoded attribute value.',
  ),
  'shared-ratio-max': createCountLimitSetting(
    'sharedRatioMax',
    { min: 1, max: 10_000 },
    'Maximum total size of the resources and scopes in a request, as a multiple of the request size. A resource is stored with each of its scopes, and every copy counts toward this limit.',
  ),
  'spans-per-request-max': createCountLimitSetting(
    'spansPerRequestMax',
    { min: 1, max: 10_000_000 },
    'Maximum number of spans per request. Excess spans are rejected.',
  ),
  'lookup-blocks-max': createCountLimitSetting(
    'lookupBlocksMax',
    { min: 1, max: 100_000 },
    'Maximum number of blocks (compressed batches of spans) read for one page of a trace lookup. Larger traces are paginated.',
  ),
  'lookup-bytes-max': createSizeLimitSetting(
    'lookupBytesMax',
    { min: 64 * KiB, max: 256 * MiB },
    'Maximum size of the spans in one page of a trace lookup.',
  ),
  'scrub-bytes-per-second': createSizeLimitSetting(
    'scrubBytesPerSecond',
    { min: 0, max: 1024 * MiB },
    'Minimum rate, in bytes per second, at which the background scrub reads the log to detect and repair corruption. It reads faster if needed to keep up with ingest. 0 disables the scrub of the log and the archive.',
  ),
  'scrub-rest-ms': createCountLimitSetting(
    'scrubRestMs',
    // The alert QuorateScrubBehind expects a complete pass every 30 days.
    { min: 1_000, max: 14 * dayMs },
    'Delay between two passes of the background scrub over the log, in milliseconds or as a duration such as 6h. A shorter delay finds corruption sooner, but uses more CPU time. A pass also starts whenever the node starts.',
  ),
} as const satisfies Settings;

/** Applies the defaults, and checks that the limits are consistent with each other. Throws ConfigError. */
export function resolveLimits(values: Partial<Record<string, unknown>>): ClientLimits {
  const getValue = (name: keyof ClientLimits): unknown => values[toLimitFlagName(name)] ?? limits[name];
  const resolved = Object.fromEntries(settableLimits.map((name) => [name, getValue(name)])) as ClientLimits;
  if (resolved.requestBytesMax * 1.5 > resolved.admissionBytesMax) {
    throw new ConfigError(
      `--request-bytes-max: ${formatBinarySize(resolved.requestBytesMax)} exceeds two thirds of --admission-bytes-max ` +
        `${formatBinarySize(resolved.admissionBytesMax)}. Lower the former or raise the latter.`,
    );
  }
  if (resolved.headersTimeoutMs > resolved.requestTimeoutMs) {
    throw new ConfigError(
      `--headers-timeout-ms: ${resolved.headersTimeoutMs} exceeds --request-timeout-ms ${resolved.requestTimeoutMs}. Lower the former or raise the latter.`,
    );
  }
  return resolved;
}
