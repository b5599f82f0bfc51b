/** The bodies of Jaeger's first HTTP API. Traces are written as they are read: an answer can have a thousand. */
import type { JsonCodec } from '../json/json-codec.ts';
import { describeArchiveGap, type OpenedTrace } from '../query/full-trace-reader.ts';
import { shortTraceId, V1Trace } from './v1-trace.ts';

export interface V1Error {
  readonly code?: number;
  readonly msg: string;
  readonly traceID?: string;
}

export const v1Body = (data: readonly unknown[] | null, errors: readonly V1Error[] | null = null): object => ({
  data,
  total: data?.length ?? 0,
  limit: 0,
  offset: 0,
  errors,
});

export interface V1Form {
  /** Spans keep the ids that they share. */
  readonly isRaw: boolean;
  readonly isPretty: boolean;
  /** What to know about the list of traces; null: nothing. */
  readonly warning: string | null;
}

/** The text of an answer with traces. */
export async function* writingTraces(
  traces: Iterable<OpenedTrace> | AsyncIterable<OpenedTrace>,
  { isRaw, isPretty, warning }: V1Form,
  json: Pick<JsonCodec, 'toChunks'>,
): AsyncGenerator<string, void, void> {
  const errors: V1Error[] = [];
  let before = '{"data":[';
  let last: V1Trace | null = null;
  for await (const { traceId, trace } of traces) {
    if (trace === null) {
      errors.push({ msg: 'trace not found', traceID: shortTraceId(traceId) });
      continue;
    }
    if (last !== null) before = `${last.tail},`;
    last = new V1Trace(traceId, { isRaw, isPretty, isOnePage: trace.isLastPage });
    yield before + last.head;
    for await (const page of trace.pages()) yield* json.toChunks(last.writing(page));
    if (trace.lacksArchive) last.warnings.push(describeArchiveGap(trace.skippedFiles));
    else if (trace.hasExpired) last.warnings.push('a part of this trace has expired');
  }
  if (last !== null && warning !== null) last.warnings.push(warning);
  yield `${last?.tail ?? before}],"total":0,"limit":0,"offset":0,"errors":${JSON.stringify(errors.length === 0 ? null : errors)}}`;
}
