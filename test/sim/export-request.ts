/** An export of spans or log records that a simulated client sends. */
import type { WriteResult } from '../../src/service/ingest.ts';
import type { TraceStore } from '../../src/service/trace-store.ts';

export interface ExportRequest {
  readonly trace: string;
  readonly body: Uint8Array;
  /** The IDs of the spans or, in an export of logs, of the records. */
  readonly spanIds: readonly string[];
  /** The default is `spans`. */
  readonly contents?: Contents;
}

export type Contents = 'spans' | 'records';

/** The checkers treat the records of a trace as a grow-only set of its own, under this name. */
export const toSetName = (trace: string, contents: Contents): string =>
  contents === 'spans' ? trace : `${trace}/logs`;

/** Simulated nodes always accept logs. */
export function sendExport(
  store: TraceStore,
  { body, contents = 'spans' }: Pick<ExportRequest, 'body' | 'contents'>,
): Promise<WriteResult> {
  if (contents === 'spans') return store.write(body);
  if (store.writeLogs === null) throw new Error('the node does not accept log records');
  return store.writeLogs(body);
}
