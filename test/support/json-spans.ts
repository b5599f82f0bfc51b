/** Builds and sends small exports in OTLP JSON. */
import { createHash } from 'node:crypto';

export type AttributeValues = Readonly<Record<string, string | number>>;

export interface JsonSpan {
  /** An arbitrary label. The trace and span IDs are hashes of `trace` and `id`. */
  readonly trace: string;
  readonly id: string;
  readonly parent?: string;
  /** Defaults to `id`. */
  readonly name?: string;
  readonly service?: string;
  readonly kind?: number;
  readonly startNs: bigint;
  readonly endNs: bigint;
  /** The attributes of the span. */
  readonly values?: AttributeValues;
  /** Further attributes of the resource. */
  readonly resource?: AttributeValues;
  /** Further fields of the span in OTLP JSON, such as `status` and `events`. */
  readonly fields?: object;
}

const hashToHex = (text: string, length: number): string =>
  createHash('md5').update(text).digest('hex').slice(0, length);
export const deriveTraceId = (trace: string): string => hashToHex(trace, 32);
export const deriveSpanId = (id: string): string => hashToHex(id, 16);
export const toNs = (ms: number): bigint => BigInt(ms) * 1_000_000n;

const toAttributes = (values: AttributeValues): object[] =>
  Object.entries(values).map(([key, value]) => ({
    key,
    value:
      typeof value === 'string'
        ? { stringValue: value }
        : Number.isInteger(value)
          ? { intValue: value }
          : { doubleValue: value },
  }));

type RequestHeaders = Readonly<Record<string, string>>;

export function postSpans(url: string, spans: readonly JsonSpan[], headers: RequestHeaders = {}): Promise<Response> {
  const resourceSpans = spans.map(
    ({ trace, id, parent, name = id, service = 'shop', kind = 1, startNs, endNs, values = {}, resource, fields }) => ({
      resource: { attributes: toAttributes({ 'service.name': service, ...resource }) },
      scopeSpans: [
        {
          spans: [
            {
              traceId: deriveTraceId(trace),
              spanId: deriveSpanId(id),
              parentSpanId: parent === undefined ? '' : deriveSpanId(parent),
              name,
              kind,
              startTimeUnixNano: String(startNs),
              endTimeUnixNano: String(endNs),
              attributes: toAttributes(values),
              ...fields,
            },
          ],
        },
      ],
    }),
  );
  return fetch(`${url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', ...headers },
    body: JSON.stringify({ resourceSpans }),
  });
}

/** Exports the spans, and returns the body of the response. Throws unless the status is 200. */
export async function sendSpans(
  url: string,
  spans: readonly JsonSpan[],
  headers: RequestHeaders = {},
): Promise<string> {
  const response = await postSpans(url, spans, headers);
  const body = await response.text();
  if (response.status !== 200) throw new Error(`the export failed with ${response.status}: ${body}`);
  return body;
}

export async function getJson<Body>(
  url: string,
  parameters: Readonly<Record<string, string>> = {},
  headers: RequestHeaders = {},
): Promise<Body> {
  const response = await fetch(`${url}?${String(new URLSearchParams(parameters))}`, { headers });
  if (!response.ok) throw new Error(`${url} failed with ${response.status}: ${await response.text()}`);
  return (await response.json()) as Body;
}
