/** Identifies the spans and log records of a trace, to determine which of them a proof covers. */
import { readFieldValues } from '../../otlp/encoded-fields.ts';
import { restoreLogRecord } from '../../otlp/logs/restore-logs.ts';
import { splitByScope } from '../../otlp/logs/scoped-spans.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { withoutWriter } from '../../otlp/provenance.ts';
import { spanIdTag } from '../../otlp/span-tags.ts';
import { crc32 } from '../../platform/digest.ts';
import { hashScope, hashSpan } from './trace-leaves.ts';

export interface TraceIdentities {
  /** Distinct spans can share an ID, so each key combines the ID with a checksum of the span and its scope. */
  readonly spanKeys: ReadonlySet<string>;
  /** Log records have no ID, so these are hashes of their contents. A resent log record has the same hash. */
  readonly recordHashes: ReadonlySet<string>;
}

/** `messages` are TracesData messages, which may contain log records stored as spans. */
export function collectIdentities(messages: readonly Uint8Array[]): TraceIdentities {
  const [spanKeys, recordHashes] = [new Set<string>(), new Set<string>()];
  for (const { scope, spans } of messages.flatMap((message) => [...splitByScope(message)])) {
    // Exclude the writer: if several writers sent the same span, a lookup returns only one copy.
    const scopeDigest = hashScope({ ...scope, resourceBytes: withoutWriter(scope.resourceBytes) });
    const scopeChecksum = crc32(scopeDigest);
    for (const span of spans)
      if (isRecordScope(scope)) recordHashes.add(hashSpan(scopeDigest, restoreLogRecord(span)).toString('hex'));
      else {
        const spanId = Buffer.from(readFieldValues(span, spanIdTag).at(-1) ?? []).toString('hex');
        spanKeys.add(`${spanId} ${crc32(span, scopeChecksum)}`);
      }
  }
  return { spanKeys, recordHashes };
}
