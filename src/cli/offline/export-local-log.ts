/**
 * Sends the spans that a stopped node acknowledged in AP mode but had not replicated, as OTLP requests (rule H10 in
 * docs/protocol.md). Resending is harmless, because identical spans are deduplicated. Opening the log modifies its
 * files, so pass a copy.
 */
import { localStoreNames, openLocalBlockLog } from '../../replication/ap/local-log.ts';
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
  readonly onProgress: (index: LogIndex, last: LogIndex) => void;
}

export interface ExportedLog {
  readonly spans: number;
  readonly blocks: number;
  /** An error message for each block that could not be read. */
  readonly corruptBlocks: readonly string[];
}

export async function exportLocalLog({ platform, send, onProgress }: ExportOptions): Promise<ExportedLog> {
  const log = await openLocalBlockLog(await platform.disk.openKeyValue(localStoreNames.log));
  const corruptBlocks: string[] = [];
  let [spanCount, blockCount] = [0, 0];
  try {
    const { last } = log;
    for (let index = (log.base?.position.index ?? 0) + 1; index <= last.index; index += 1) {
      try {
        const reader = new BlockReader((await log.read(asIndex(index))).payload, platform.codec);
        await send(Buffer.concat([...readResourceSpans(reader)]));
        spanCount += reader.header.spanCount;
        blockCount += 1;
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        corruptBlocks.push(error.message);
      }
      onProgress(asIndex(index), last.index);
    }
    return { spans: spanCount, blocks: blockCount, corruptBlocks };
  } finally {
    await log.close();
  }
}

/** Yields one ResourceSpans for each combination of trace and scope. */
function* readResourceSpans(block: BlockReader): Generator<Uint8Array, void, void> {
  for (const { raw, start, end, scopes } of block.slices()) {
    const spansByScope = new Map<number, Uint8Array[]>();
    for (const cursor = new SpanCursor(raw, start, end); cursor.next();) {
      const span = raw.subarray(cursor.start, cursor.end);
      const scopeSpans = spansByScope.get(cursor.scope);
      if (scopeSpans === undefined) spansByScope.set(cursor.scope, [span]);
      else scopeSpans.push(span);
    }
    for (const [scope, scopeSpans] of spansByScope) yield encodeResourceSpans(getScope(scopes, scope), scopeSpans);
  }
}
