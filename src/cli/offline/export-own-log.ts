/**
 * Sends the spans that a stopped node acknowledged in mode ap and had not copied yet, as OTLP requests (rule H10). Sending
 * them again does no harm: equal spans appear once. Opening the log changes its files, so pass a copy.
 */
import { localStores, openOwnLog } from '../../replication/ap/own-log.ts';
import { encodeResourceSpans } from '../../otlp/regroup-spans.ts';
import type { Platform } from '../../platform/platform.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { getScope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import { CorruptionError } from '../../store/storage-errors.ts';

export interface ExportOptions {
  readonly platform: Pick<Platform, 'disk' | 'codec'>;
  /** Sends an ExportTraceServiceRequest, and resolves once it is acknowledged. */
  readonly send: (request: Uint8Array) => Promise<void>;
  /** Called after each block. */
  readonly progress: (index: LogIndex, last: LogIndex) => void;
}

export interface ExportedLog {
  readonly spans: number;
  readonly blocks: number;
  /** Blocks that cannot be read, each with the reason. */
  readonly damaged: readonly string[];
}

export async function exportOwnLog({ platform, send, progress }: ExportOptions): Promise<ExportedLog> {
  const log = await openOwnLog(await platform.disk.openKeyValue(localStores.log));
  const damaged: string[] = [];
  let [spans, blocks] = [0, 0];
  try {
    const { last } = log;
    for (let at = (log.base?.position.index ?? 0) + 1; at <= last.index; at += 1) {
      try {
        const reader = new BlockReader((await log.read(asIndex(at))).payload, platform.codec);
        await send(Buffer.concat([...resourceSpansOf(reader)]));
        spans += reader.header.spanCount;
        blocks += 1;
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        damaged.push(error.message);
      }
      progress(asIndex(at), last.index);
    }
    return { spans, blocks, damaged };
  } finally {
    await log.close();
  }
}

/** The spans of each trace, under their resources and scopes. */
function* resourceSpansOf(block: BlockReader): Generator<Uint8Array, void, void> {
  for (const { raw, start, end, scopes } of block.slices()) {
    const spans = new Map<number, Uint8Array[]>();
    for (const cursor = new SpanCursor(raw, start, end); cursor.next();) {
      const span = raw.subarray(cursor.start, cursor.end);
      const ofScope = spans.get(cursor.scope);
      if (ofScope === undefined) spans.set(cursor.scope, [span]);
      else ofScope.push(span);
    }
    for (const [scope, ofScope] of spans) yield encodeResourceSpans(getScope(scopes, scope), ofScope);
  }
}
