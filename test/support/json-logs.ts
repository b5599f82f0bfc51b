/** Builds and sends small exports of log records in OTLP JSON. Labels map to the same IDs as in json-spans.ts. */
import { deriveSpanId, deriveTraceId } from './json-spans.ts';

export type PlainValue = string | number | boolean | readonly PlainValue[] | { readonly [key: string]: PlainValue };
export type PlainAttributes = Readonly<Record<string, PlainValue>>;

export interface JsonLogRecord {
  /** Labels that are hashed into the trace ID and span ID. If one is omitted, the record lacks that ID. */
  readonly trace?: string;
  readonly span?: string;
  readonly timeNs?: bigint;
  readonly eventName?: string;
  readonly severityText?: string;
  readonly severityNumber?: number;
  readonly flags?: number;
  readonly body?: PlainValue;
  /** The attributes of the record. */
  readonly values?: PlainAttributes;
  readonly service?: string;
  /** Further attributes of the resource. */
  readonly resourceValues?: PlainAttributes;
  readonly scope?: string;
}

export interface LogsResponse {
  readonly partialSuccess?: { readonly rejectedLogRecords?: string; readonly errorMessage: string };
}

export function toAnyValue(value: PlainValue): object {
  if (typeof value === 'string') return { stringValue: value };
  if (typeof value === 'boolean') return { boolValue: value };
  if (typeof value === 'number') return Number.isInteger(value) ? { intValue: String(value) } : { doubleValue: value };
  if (Array.isArray(value)) return { arrayValue: { values: value.map(toAnyValue) } };
  return { kvlistValue: { values: toKeyValues(value as PlainAttributes) } };
}

export const toKeyValues = (values: PlainAttributes): object[] =>
  Object.entries(values).map(([key, value]) => ({ key, value: toAnyValue(value) }));

/** Returns an ExportLogsServiceRequest with one resource per record. */
export const buildLogsExport = (records: readonly JsonLogRecord[]): object => ({
  resourceLogs: records.map(
    ({
      trace,
      span,
      timeNs,
      eventName,
      severityText,
      severityNumber,
      flags,
      body,
      values,
      service = 'shop',
      resourceValues,
      scope,
    }) => ({
      resource: { attributes: toKeyValues({ 'service.name': service, ...resourceValues }) },
      scopeLogs: [
        {
          ...(scope !== undefined && { scope: { name: scope } }),
          logRecords: [
            {
              ...(timeNs !== undefined && { timeUnixNano: String(timeNs) }),
              ...(severityText !== undefined && { severityText }),
              ...(severityNumber !== undefined && { severityNumber }),
              ...(flags !== undefined && { flags }),
              ...(body !== undefined && { body: toAnyValue(body) }),
              ...(values !== undefined && { attributes: toKeyValues(values) }),
              ...(trace !== undefined && { traceId: deriveTraceId(trace) }),
              ...(span !== undefined && { spanId: deriveSpanId(span) }),
              ...(eventName !== undefined && { eventName }),
            },
          ],
        },
      ],
    }),
  ),
});

export const postLogs = (
  url: string,
  records: readonly JsonLogRecord[],
  headers: Readonly<Record<string, string>> = {},
): Promise<Response> =>
  fetch(`${url}/v1/logs`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', ...headers },
    body: JSON.stringify(buildLogsExport(records)),
  });

/** Exports the records, and returns the body of the response. Throws unless the status is 200. */
export async function sendLogs(
  url: string,
  records: readonly JsonLogRecord[],
  headers: Readonly<Record<string, string>> = {},
): Promise<LogsResponse> {
  const response = await postLogs(url, records, headers);
  if (response.status !== 200) throw new Error(`the export failed with ${response.status}: ${await response.text()}`);
  return (await response.json()) as LogsResponse;
}
