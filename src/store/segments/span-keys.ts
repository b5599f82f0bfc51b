/**
 * Span keys: 48-bit hashes of a span's tenant, IDs, start time and end time. Copies of a span have equal keys, so only
 * spans with equal keys need to be compared by content. Keys are stored in duplicate marks, so the hash must not change.
 *
 * An *ID key* omits the end time and the nanoseconds of the start, so all versions of a span share it (see
 * span-versions.ts). It is not stored.
 */
import { limits } from '../../common/limits.ts';
import { KiB } from '../../common/units.ts';
import { spanIdBytes } from '../../otlp/constants.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { readTenantBytes } from '../../otlp/provenance.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { crc32 } from '../../platform/digest.ts';
import type { BlockReader } from '../blocks/block-reader.ts';
import { computeFingerprintAt, mix32 } from '../blocks/fingerprint.ts';
import { type BlockScope, getScope } from '../blocks/scope-table.ts';
import { SpanCursor } from '../blocks/span-cursor.ts';
import { FieldBuffer } from '../packs/field-buffer.ts';
import type { PackedBlock } from '../packs/packed-block.ts';
import { toDataView } from '../record.ts';

/** The key of a log record, which is deduplicated when it is joined to its span instead. */
export const noKey = -1;

export interface KeyedSpan {
  readonly scope: BlockScope;
  readonly bytes: Uint8Array;
}

/** The spans of a block, in stored order. */
export interface KeyedBlock {
  readonly keys: readonly number[];
  readonly idKeys: readonly number[];
  readonly fingerprints: readonly number[];
  /** Rounded to the precision of a double. */
  readonly startsNs: readonly number[];

  readSpan(position: number): KeyedSpan;
}

class KeyList {
  readonly keys: number[] = [];
  readonly idKeys: number[] = [];
  readonly fingerprints: number[] = [];
  readonly startsNs: number[] = [];
  readonly #scopes: readonly BlockScope[];
  /** Per scope: the hash of its tenant, or null if it holds log records. */
  readonly #tenantHashes: (number | null | undefined)[] = [];

  constructor(scopes: readonly BlockScope[]) {
    this.#scopes = scopes;
  }

  add(scope: number, fingerprint: number, spanId: { view: DataView; offset: number }, times: KeyTimes): void {
    let tenantHash = this.#tenantHashes[scope];
    if (tenantHash === undefined) tenantHash = this.#tenantHashes[scope] = hashTenant(getScope(this.#scopes, scope));
    const { startHigh, startLow, endLow } = times;
    const idHigh = spanId.view.getInt32(spanId.offset);
    const idLow = spanId.view.getInt32(spanId.offset + 4);
    // IDs can be counters, so every input must affect both words.
    const ids = mix32(fingerprint ^ idLow);
    const first = mix32(mix32(ids ^ startLow) ^ idHigh);
    const second = mix32(
      mix32(mix32((fingerprint / 2 ** 32) ^ endLow) ^ idHigh ^ (tenantHash ?? 0)) + idLow + startLow,
    );
    this.keys.push(tenantHash === null ? noKey : (second >>> 16) * 2 ** 32 + mix32(first ^ second));
    // 2 ** 32 leaves a remainder of 296.
    const truncatedLow = startLow - ((((startHigh >>> 0) % 1_000) * 296 + (startLow >>> 0)) % 1_000);
    const idWord = mix32(mix32((fingerprint / 2 ** 32) ^ idHigh ^ (tenantHash ?? 0)) + idLow + truncatedLow);
    const idKey = (idWord >>> 16) * 2 ** 32 + mix32(mix32(ids ^ truncatedLow) ^ idHigh ^ idWord);
    this.idKeys.push(tenantHash === null ? noKey : idKey);
    this.fingerprints.push(fingerprint);
    this.startsNs.push(startHigh * 2 ** 32 + startLow);
  }

  addMessage(scope: number, view: DataView, fields: SpanFields): void {
    this.add(scope, computeFingerprintAt(view, fields.traceIdOffset), { view, offset: fields.spanIdOffset }, fields);
  }
}

type KeyTimes = Pick<SpanFields, 'startHigh' | 'startLow' | 'endLow'>;

const hashTenant = (scope: BlockScope): number | null => (isRecordScope(scope) ? null : crc32(readTenantBytes(scope)));

/** Returns the key of one span. */
export function computeContentKey(scope: BlockScope, bytes: Uint8Array, fields: SpanFields): number {
  const list = new KeyList([scope]);
  list.addMessage(0, toDataView(bytes), fields);
  return list.keys[0] as number;
}

/** No job yields while it uses this. */
const scratch = new Uint8Array(limits.frameRawBytesTarget + 1);

/** Throws `CorruptionError`. */
export function* readEntryKeys(block: BlockReader): Generator<void, KeyedBlock, void> {
  const { scopes, frameCount } = block;
  const list = new KeyList(scopes);
  const fields = new SpanFields();
  const frameEnds: number[] = [];
  for (let frame = 0; frame < frameCount; frame += 1) {
    const { raw, end } = block.frame(frame, frame === frameCount - 1 ? undefined : scratch);
    const view = toDataView(raw);
    for (const cursor = new SpanCursor(raw, 0, end); cursor.next();) {
      fields.read(raw, cursor.start, cursor.end);
      list.addMessage(cursor.scope, view, fields);
    }
    frameEnds.push(list.keys.length);
    yield;
  }
  const spans: KeyedSpan[] = [];
  const readSpan: KeyedBlock['readSpan'] = (position) => {
    if (spans[position] === undefined) {
      const frame = frameEnds.findIndex((frameEnd) => frameEnd > position);
      const { raw, end } = block.frame(frame);
      for (let next = frameEnds[frame - 1] ?? 0, cursor = new SpanCursor(raw, 0, end); cursor.next(); next += 1)
        spans[next] = { scope: getScope(scopes, cursor.scope), bytes: raw.subarray(cursor.start, cursor.end) };
    }
    return spans[position] as KeyedSpan;
  };
  return { keys: list.keys, idKeys: list.idKeys, fingerprints: list.fingerprints, startsNs: list.startsNs, readSpan };
}

/** Reads the keys from the pack's rows, without assembling the spans. Throws `CorruptionError`. */
export function readPackedKeys(block: PackedBlock): KeyedBlock {
  const { pack } = block;
  const { assembler, fingerprints } = pack;
  const { rowShape, rowTrace, startTimes, endTimes } = pack.rows;
  const { start, end } = block.getRows();
  const list = new KeyList(pack.scopes);
  const readSpan: KeyedBlock['readSpan'] = (position) => {
    const buffer = new FieldBuffer(KiB);
    assembler.writeSpan(start + position, buffer);
    const scope = getScope(pack.scopes, assembler.getScopeNumber(start + position));
    return { scope, bytes: buffer.bytes.subarray(0, buffer.length) };
  };
  const fields = new SpanFields();
  const spanId = { view: toDataView(pack.spanIds), offset: 0 };
  for (let row = start; row < end; row += 1) {
    const scope = assembler.getScopeNumber(row);
    if (pack.hasVerbatimSpans && pack.isVerbatim(rowShape[row] as number)) {
      const { bytes } = readSpan(row - start);
      fields.read(bytes, 0, bytes.length);
      list.addMessage(scope, toDataView(bytes), fields);
      continue;
    }
    fields.startLow = startTimes[2 * row] as number;
    fields.startHigh = startTimes[2 * row + 1] as number;
    fields.endLow = endTimes[2 * row] as number;
    spanId.offset = spanIdBytes * row;
    list.add(scope, fingerprints[rowTrace[row] as number] as number, spanId, fields);
  }
  return { keys: list.keys, idKeys: list.idKeys, fingerprints: list.fingerprints, startsNs: list.startsNs, readSpan };
}
