/** Splits an export. Spans, scopes and resources keep their bytes and order, so no part is larger than the whole. */
import { type ClientLimits, limits } from '../common/limits.ts';
import { noSpanLimits, type SpanLimits } from '../otlp/span-limits.ts';
import type { Scope, WalkedExport } from '../otlp/walk.ts';
import { putBytes, putFieldHeader, bytesFieldSize } from '../otlp/wire.ts';
import { type Executor, runSync } from '../platform/executor.ts';
import type { ExportSource } from '../service/ingest.ts';

const resourceSpansField = 1;
/** `scope_spans` in ResourceSpans, and `spans` in ScopeSpans. */
const childField = 2;
const spansPerYield = 4_096;

/**
 * Returns the limits for parsing an export that will be split. Nodes enforce their own limits. The limit on spans per
 * request only bounds the memory used for parsing, and no node accepts spans above the size limit.
 */
export const createSplitLimits = (
  { spansPerRequestMax }: Pick<ClientLimits, 'spansPerRequestMax'>,
  { writableServices }: Pick<ExportSource, 'writableServices'> = {},
): SpanLimits => ({
  ...noSpanLimits,
  spanBytesMax: limits.spanBytesMax,
  spansPerRequestMax,
  ...(writableServices && { writableServices }),
});

/** Runs a job that processes `request`, without yielding if the request is small. */
export async function runExportJob<Result>(
  executor: Pick<Executor, 'run'>,
  request: Uint8Array,
  job: Iterator<void, Result, void>,
): Promise<Result> {
  return request.length < limits.smallWriteBytes ? runSync(job) : executor.run(job);
}

/** A message under construction: its own fields, its children, and the encoded size of both. */
interface MessageDraft<Child> {
  readonly fields: Uint8Array;
  readonly children: Child[];
  sizeBytes: number;
}

/**
 * Encodes an export that contains only the spans of `walkedExport` whose indexes are in `rows`. `rows` must be in
 * ascending order. Yields periodically.
 */
export function* extractSpans(
  request: Uint8Array,
  walkedExport: WalkedExport,
  rows: readonly number[],
): Generator<void, Uint8Array, void> {
  const { start, end } = walkedExport.spans;
  const resources = groupRows(walkedExport, rows);
  const output = Buffer.allocUnsafe(
    resources.reduce((sum, { sizeBytes }) => sum + bytesFieldSize(resourceSpansField, sizeBytes), 0),
  );
  let offset = 0;
  let writtenSpanCount = 0;
  for (const resource of resources) {
    offset = putBytes(output, putFieldHeader(output, offset, resourceSpansField, resource.sizeBytes), resource.fields);
    for (const scope of resource.children) {
      offset = putBytes(output, putFieldHeader(output, offset, childField, scope.sizeBytes), scope.fields);
      for (const row of scope.children) {
        const span = request.subarray(start[row], end[row]);
        offset = putBytes(output, putFieldHeader(output, offset, childField, span.length), span);
        writtenSpanCount += 1;
        if (writtenSpanCount % spansPerYield === 0) yield;
      }
    }
  }
  return output;
}

function groupRows({ scopes, spans }: WalkedExport, rows: readonly number[]): MessageDraft<MessageDraft<number>>[] {
  const resources: MessageDraft<MessageDraft<number>>[] = [];
  for (let position = 0; position < rows.length;) {
    const scopeIndex = spans.scope[rows[position] as number] as number;
    const { resourceBytes, scopeBytes } = scopes[scopeIndex] as Scope;
    const scope: MessageDraft<number> = { fields: scopeBytes, children: [], sizeBytes: scopeBytes.length };
    for (let row = rows[position]; row !== undefined && spans.scope[row] === scopeIndex; row = rows[(position += 1)]) {
      scope.children.push(row);
      scope.sizeBytes += bytesFieldSize(childField, (spans.end[row] as number) - (spans.start[row] as number));
    }
    let resource = resources.at(-1);
    // All scopes of a resource share one `resourceBytes` object.
    if (resource?.fields !== resourceBytes) {
      resource = { fields: resourceBytes, children: [], sizeBytes: resourceBytes.length };
      resources.push(resource);
    }
    resource.children.push(scope);
    resource.sizeBytes += bytesFieldSize(childField, scope.sizeBytes);
  }
  return resources;
}
