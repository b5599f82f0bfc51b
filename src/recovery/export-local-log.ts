/**
 * Sends the spans and log records that a stopped node acknowledged in AP mode but had not replicated, as OTLP requests
 * (rule H10 in docs/protocol.md). Resending is harmless, because identical ones are deduplicated. Opening the log
 * modifies its files, so pass a copy.
 */
import { localStoreNames, openLocalBlockLog } from '../replication/ap/local-log.ts';
import type { Signal } from '../otlp/constants.ts';
import { type ScopedSpans, splitByScope } from '../otlp/logs/scoped-spans.ts';
import { readTenant } from '../otlp/provenance.ts';
import { restoreLogs } from '../otlp/logs/restore-logs.ts';
import { isRecordScope } from '../otlp/logs/stored-record.ts';
import { encodeResourceSpans } from '../otlp/regroup-spans.ts';
import { runSync } from '../platform/executor.ts';
import type { Platform } from '../platform/platform.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { getScope } from '../store/blocks/scope-table.ts';
import { SpanCursor } from '../store/blocks/span-cursor.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import { readStoredHardState } from './stored-state.ts';

/** The spans or log records of one tenant in one block. */
export interface LocalExport {
  readonly tenant: string;
  readonly signal: Signal;
  /** An ExportTraceServiceRequest or ExportLogsServiceRequest. */
  readonly request: Uint8Array;
  /** The number of spans or records. */
  readonly count: number;
}

export interface ExportOptions {
  readonly platform: Pick<Platform, 'disk' | 'codec'>;
  readonly send: (localExport: LocalExport) => Promise<void>;
  /** Called after each block. */
  readonly onProgress: (index: LogIndex, last: LogIndex) => void;
}

export interface ExportedLog {
  readonly blocks: number;
  /** An error message for each block that could not be read. */
  readonly corruptBlocks: readonly string[];
  /**
   * The number of blocks missing from the end of the local log, whose true end the hard state records as `own`. Null if
   * the hard state is lost.
   */
  readonly missingBlocks: number | null;
}

/** Rejects with `UnsupportedFormatError` if the directory has a newer format, because its blocks could be misread. */
export async function exportLocalLog({ platform, send, onProgress }: ExportOptions): Promise<ExportedLog> {
  const hardState = await readStoredHardState(platform.disk);
  const localLog = await openLocalBlockLog(await platform.disk.openKeyValue(localStoreNames.log));
  const corruptBlocks: string[] = [];
  let blockCount = 0;
  try {
    const { last: lastPosition } = localLog;
    for (let index = (localLog.base?.position.index ?? 0) + 1; index <= lastPosition.index; index += 1) {
      try {
        const reader = new BlockReader((await localLog.read(asIndex(index))).payload, platform.codec);
        for (const localExport of splitBlock(reader)) await send(localExport);
        blockCount += 1;
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        corruptBlocks.push(error.message);
      }
      onProgress(asIndex(index), lastPosition.index);
    }
    const missingBlocks = hardState === null ? null : Math.max(0, (hardState.own?.index ?? 0) - lastPosition.index);
    return { blocks: blockCount, corruptBlocks, missingBlocks };
  } finally {
    await localLog.close();
  }
}

/** A block can mix tenants and signals, but a request cannot. */
function splitBlock(block: BlockReader): LocalExport[] {
  // Group across traces, because repeating a large resource for each trace could exceed the request size limit.
  const spansByScope = new Map<number, Uint8Array[]>();
  for (const { raw, start, end } of block.slices()) {
    for (const cursor = new SpanCursor(raw, start, end); cursor.next();) {
      const span = raw.subarray(cursor.start, cursor.end);
      spansByScope.getOrInsert(cursor.scope, []).push(span);
    }
  }
  const groups = Array.from(spansByScope, ([id, spans]): ScopedSpans => ({ scope: getScope(block.scopes, id), spans }));
  return [...Map.groupBy(groups, ({ scope }) => readTenant(scope))].flatMap(([tenant, tenantGroups]) =>
    Array.from(
      Map.groupBy(tenantGroups, ({ scope }): Signal => (isRecordScope(scope) ? 'logs' : 'traces')),
      ([signal, signalGroups]) => {
        const traces = Buffer.concat(signalGroups.map(({ scope, spans }) => encodeResourceSpans(scope, spans)));
        const request = signal === 'logs' ? runSync(restoreLogs(traces, { keepsRepeatNumbers: true })) : traces;
        return {
          tenant,
          signal,
          request,
          count: splitByScope(request).reduce((sum, { spans }) => sum + spans.length, 0),
        };
      },
    ),
  );
}
