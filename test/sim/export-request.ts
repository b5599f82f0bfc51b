/** An export of spans or log records that a simulated client sends. */
import type { WriteResult } from '../../src/service/ingest.ts';
import type { TraceStore } from '../../src/service/trace-store.ts';
import { parseTraceKey } from '../support/trace-keys.ts';

export interface ExportRequest {
  /** The key of the trace (see `toTraceKey`). */
  readonly trace: string;
  readonly body: Uint8Array;
  /** The IDs of the spans or, in an export of logs, of the records. */
  readonly spanIds: readonly string[];
  /** The default is `spans`. */
  readonly contents?: Contents;
}

export type Contents = 'spans' | 'records';

/** The checkers track a trace's spans and its log records as two separate grow-only sets. Returns the name of one. */
export const toSetName = (trace: string, contents: Contents): string =>
  contents === 'spans' ? trace : `${trace}/logs`;

export function sendExport(
  store: TraceStore,
  { trace, body, contents = 'spans' }: ExportRequest,
  writer: string | undefined,
): Promise<WriteResult> {
  const source = { tenant: parseTraceKey(trace).tenant, writer };
  if (contents === 'spans') return store.write(body, source);
  if (store.writeLogs === null) throw new Error('the node does not accept log records');
  return store.writeLogs(body, source);
}
