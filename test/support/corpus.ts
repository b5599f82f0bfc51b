/** Reads exchanges recorded from real servers (test/corpus), and normalizes responses for comparison. */
import { readFileSync } from 'node:fs';

export type Json = string | number | boolean | null | readonly Json[] | { readonly [name: string]: Json | undefined };
export type JsonMap = Readonly<Record<string, Json | undefined>>;

export interface RecordedResponse {
  readonly status: number;
  readonly body?: Json;
  readonly text?: string;
  /** For a search, the trace IDs are recorded instead of the body. */
  readonly traces?: readonly string[];
}

export interface Exchange {
  readonly name: string;
  readonly request: {
    readonly method: string;
    readonly path: string;
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: string;
    readonly bodyFile?: string;
  };
  /** The recorded response. */
  readonly answer: RecordedResponse;
  /** Whether the returned traces may be in any order. */
  readonly anyOrder?: boolean;
  /**
   * Which of Jaeger's storage backends gave `answer`. With `either will do`, the response of either one is accepted.
   */
  readonly stores?: string;
  /** The response with Jaeger's Badger or in-memory storage backend, if it differed from `answer`. */
  readonly badger?: RecordedResponse;
  readonly memory?: RecordedResponse;
}

/** The Unix time at which the recorded spans start. */
const recordingStartSeconds = 1_797_523_200;

/**
 * Reads a corpus file and shifts all timestamps by `shiftSeconds`. No ID in the corpus matches the timestamp pattern.
 */
export function readCorpus<Line>(file: string, shiftSeconds: number): Line[] {
  const timestampPattern = /(?<![0-9a-fA-F.])17975\d{5}(\d{3}|\d{6}|\d{9})?(?![0-9a-fA-F])/g;
  const datePattern = /2026-12-17T(\d\d)(:|%3A)(\d\d)\2(\d\d)/g;
  const text = readFileSync(new URL(`../corpus/jaeger-zipkin/${file}.ndjson`, import.meta.url), 'utf8')
    .replaceAll(timestampPattern, (digits) =>
      String(BigInt(digits) + BigInt(shiftSeconds) * 10n ** BigInt(digits.length - 10)),
    )
    .replaceAll(datePattern, (_, hour: string, colon: string, minute: string, second: string) => {
      const shiftedMs = Date.UTC(2026, 11, 17, Number(hour), Number(minute), Number(second)) + shiftSeconds * 1_000;
      return new Date(shiftedMs).toISOString().slice(0, 19).replaceAll(':', colon);
    });
  return text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Line);
}

/** Returns the shift that makes the newest recorded span start at about the current time. */
export const computeShiftSeconds = (): number => Math.floor(Date.now() / 1_000) - recordingStartSeconds - 55 * 60;

/** Sends the recorded exports to a node, one at a time. */
export async function sendRecordedSpans(url: string, shiftSeconds: number): Promise<void> {
  for (const { body } of readCorpus<{ readonly body: Json }>('input', shiftSeconds)) {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: JSON.stringify(body) });
    if (response.status !== 200) throw new Error(`the node rejected the recorded spans: ${await response.text()}`);
  }
}

const compareAsJson = (left: unknown, right: unknown): number => {
  const [a, b] = [JSON.stringify(left) ?? '', JSON.stringify(right) ?? ''];
  return a < b ? -1 : a > b ? 1 : 0;
};

/** Sorts arrays and object keys recursively, and drops null and empty values. */
export function normalizeJson(value: Json | undefined): Json {
  if (Array.isArray(value)) return (value as readonly Json[]).map(normalizeJson).toSorted(compareAsJson);
  if (typeof value !== 'object' || value === null) return value ?? null;
  const entries = Object.entries(value as JsonMap)
    .map(([key, child]) => [key, normalizeJson(child)] as const)
    .filter(([, child]) => child !== null && !(typeof child === 'object' && Object.keys(child).length === 0));
  return Object.fromEntries(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** These two traces have the same start time, so a store may return them in either order. */
const tiedTraceIds = ['17500000000000000000000000000175', '17600000000000000000000000000176'];
/** Puts the tied trace IDs in a fixed order, and leaves all others in place. */
export const normalizeTies = (ids: readonly string[]): string[] => {
  const positions = tiedTraceIds.map((id) => ids.indexOf(id)).toSorted((a, b) => a - b);
  return positions.includes(-1) ? [...ids] : ids.map((id, index) => tiedTraceIds[positions.indexOf(index)] ?? id);
};

/** Flattens OTLP JSON into normalized spans, each with its resource and scope. Drops the warnings that Jaeger adds. */
export function flattenOtlpSpans(resourceSpans: readonly JsonMap[]): Json {
  const dropWarnings = (attributeOwner: Json | undefined): Json => {
    const { attributes = [], ...rest } = (attributeOwner ?? {}) as JsonMap;
    const remainingAttributes = (attributes as readonly JsonMap[]).filter(({ key }) => key !== '@jaeger@warnings');
    return { ...rest, attributes: remainingAttributes };
  };
  return normalizeJson(
    resourceSpans.flatMap(({ resource, scopeSpans }) =>
      (scopeSpans as readonly JsonMap[]).flatMap(({ scope, spans }) =>
        (spans as readonly JsonMap[]).map((span) => ({
          resource: dropWarnings(resource),
          scope: dropWarnings(scope),
          span: dropWarnings(span),
        })),
      ),
    ),
  );
}
