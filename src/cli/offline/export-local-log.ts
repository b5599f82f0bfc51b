/**
 * Sends the spans and log records that a stopped node acknowledged in AP mode but had not replicated, as OTLP requests
 * (rule H10 in docs/protocol.md). Resending is harmless, because identical ones are deduplicated. Opening the log
 * modifies its files, so pass a copy.
 */
import { localStoreNames, openLocalBlockLog } from '../../replication/ap/local-log.ts';
import { restoreLogs } from '../../otlp/logs/restore-logs.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { encodeResourceSpans } from '../../otlp/regroup-spans.ts';
import { runSync } from '../../platform/executor.ts';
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
  /** Like `send`, for an ExportLogsServiceRequest that has `recordCount` records. */
  readonly sendLogs: (request: Uint8Array, recordCount: number) => Promise<void>;
  /** Called after each block. */
  readonly onProgress: (index: LogIndex, last: LogIndex) => void;
}

export interface ExportedLog {
  readonly spans: number;
  /** Includes the records that the cluster rejected. */
  readonly records: number;
  readonly blocks: number;
  /** An error message for each block that could not be read. */
  readonly corruptBlocks: readonly string[];
}

export async function exportLocalLog({ platform, send, sendLogs, onProgress }: ExportOptions): Promise<ExportedLog> {
  const log = await openLocalBlockLog(await platform.disk.openKeyValue(localStoreNames.log));
  const corruptBlocks: string[] = [];
  let [spanCount, recordCount, blockCount] = [0, 0, 0];
  try {
    const { last } = log;
    for (let index = (log.base?.position.index ?? 0) + 1; index <= last.index; index += 1) {
      try {
        const reader = new BlockReader((await log.read(asIndex(index))).payload, platform.codec);
        const { spans, records } = readBlock(reader);
        if (spans.count > 0) await send(Buffer.concat(spans.messages));
        if (records.count > 0)
          await sendLogs(
            runSync(restoreLogs(Buffer.concat(records.messages), { keepsDuplicates: true })),
            records.count,
          );
        spanCount += spans.count;
        recordCount += records.count;
        blockCount += 1;
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        corruptBlocks.push(error.message);
      }
      onProgress(asIndex(index), last.index);
    }
    return { spans: spanCount, records: recordCount, blocks: blockCount, corruptBlocks };
  } finally {
    await log.close();
  }
}

interface EncodedItems {
  /** One TracesData message for each combination of trace and scope. */
  readonly messages: Uint8Array[];
  count: number;
}

function readBlock(block: BlockReader): Readonly<Record<'spans' | 'records', EncodedItems>> {
  const spans: EncodedItems = { messages: [], count: 0 };
  const records: EncodedItems = { messages: [], count: 0 };
  for (const { raw, start, end, scopes } of block.slices()) {
    const spansByScope = new Map<number, Uint8Array[]>();
    for (const cursor = new SpanCursor(raw, start, end); cursor.next();) {
      const span = raw.subarray(cursor.start, cursor.end);
      const scopeSpans = spansByScope.get(cursor.scope);
      if (scopeSpans === undefined) spansByScope.set(cursor.scope, [span]);
      else scopeSpans.push(span);
    }
    for (const [scopeIndex, scopeSpans] of spansByScope) {
      const scope = getScope(scopes, scopeIndex);
      const items = isRecordScope(scope) ? records : spans;
      items.messages.push(encodeResourceSpans(scope, scopeSpans));
      items.count += scopeSpans.length;
    }
  }
  return { spans, records };
}
