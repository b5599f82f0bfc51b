/** Response bodies of Jaeger's v1 HTTP API. Traces are streamed, because a response can hold a thousand of them. */
import { describeGaps } from '../../common/gaps.ts';
import type { JsonCodec } from '../json/json-codec.ts';
import type { OpenedTrace } from '../query/full-trace-reader.ts';
import { shortenTraceId } from './trace-id.ts';
import { V1TraceEncoder, type V1TraceOptions } from './v1-trace.ts';

export interface V1Error {
  readonly code?: number;
  readonly msg: string;
  readonly traceID?: string;
}

export const buildV1Body = (data: readonly unknown[] | null, errors: readonly V1Error[] | null = null): object => ({
  data,
  total: data?.length ?? 0,
  limit: 0,
  offset: 0,
  errors,
});

export interface V1ResponseOptions extends Omit<V1TraceOptions, 'isSinglePage'> {
  /** A warning about the result as a whole, or null. It is attached to the last trace. */
  readonly warning: string | null;
}

/** Yields the JSON response body in chunks. */
export async function* encodeV1Traces(
  traces: Iterable<OpenedTrace> | AsyncIterable<OpenedTrace>,
  { isRaw, isPretty, warning }: V1ResponseOptions,
  jsonCodec: Pick<JsonCodec, 'toChunks'>,
): AsyncGenerator<string, void, void> {
  const errors: V1Error[] = [];
  let prefix = '{"data":[';
  let encoder: V1TraceEncoder | null = null;
  for await (const { traceId, trace } of traces) {
    if (trace === null) {
      errors.push({ msg: 'trace not found', traceID: shortenTraceId(traceId) });
      continue;
    }
    if (encoder !== null) prefix = `${encoder.suffix},`;
    encoder = new V1TraceEncoder(traceId, { isRaw, isPretty, isSinglePage: trace.isLastPage });
    yield prefix + encoder.prefix;
    for await (const page of trace.readPages()) yield* jsonCodec.toChunks(encoder.encodePage(page));
    encoder.warnings.push(...describeGaps(trace.gaps));
  }
  if (encoder !== null && warning !== null) encoder.warnings.push(warning);
  yield `${encoder?.suffix ?? prefix}],"total":0,"limit":0,"offset":0,"errors":${JSON.stringify(errors.length === 0 ? null : errors)}}`;
}
