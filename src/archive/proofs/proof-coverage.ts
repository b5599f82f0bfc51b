/** Identifies the spans and log records of a trace, to determine which of them a proof covers. */
import { readFieldValues } from '../../otlp/encoded-fields.ts';
import { restoreLogRecord } from '../../otlp/logs/restore-logs.ts';
import { splitByScope } from '../../otlp/logs/scoped-spans.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { withoutWriter } from '../../otlp/provenance.ts';
import { spanIdTag } from '../../otlp/span-tags.ts';
import { hashScope, hashSpan } from './trace-leaves.ts';

export interface TraceIdentities {
  /** In hex. */
  readonly spanIds: ReadonlySet<string>;
  /** Log records have no ID, so these are hashes of their contents. A resent log record has the same hash. */
  readonly recordHashes: ReadonlySet<string>;
}

/** `messages` are TracesData messages, which may contain log records stored as spans. */
export function collectIdentities(messages: readonly Uint8Array[]): TraceIdentities {
  const [spanIds, recordHashes] = [new Set<string>(), new Set<string>()];
  for (const { scope, spans } of messages.flatMap((message) => [...splitByScope(message)])) {
    // The writer is not part of a record's identity, and a lookup returns only one of the copies.
    const scopeDigest = hashScope({ ...scope, resourceBytes: withoutWriter(scope.resourceBytes) });
    for (const span of spans)
      if (isRecordScope(scope)) recordHashes.add(hashSpan(scopeDigest, restoreLogRecord(span)).toString('hex'));
      else spanIds.add(Buffer.from(readFieldValues(span, spanIdTag).at(-1) ?? []).toString('hex'));
  }
  return { spanIds, recordHashes };
}
