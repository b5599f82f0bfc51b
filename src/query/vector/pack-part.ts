/** Presents a pack as one part. Its columns are derived on demand, and cached by the segment. */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { mayContainSubstring } from '../../store/packs/pack-column.ts';
import {
  defineTextColumn,
  durationColumn,
  endColumn,
  entryColumn,
  scopeColumn,
  slotTraceColumn,
  spanIdColumn,
  startColumn,
  startRangeColumn,
  traceIdColumn,
} from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import type { Selection, SlotVerdicts } from '../tasks/selection.ts';
import type { Kernel } from './kernel.ts';
import type { Address, Doubles, Vector } from './operators.ts';
import { PartClasses } from './part-classes.ts';
import { type Fields, type Part, type PartTraces, readFewestClasses } from './part.ts';
import type { PartScopes } from './scope-classifier.ts';
import type { PartSteps, StepBounds } from './step-bounds.ts';
import { bitwiseOr, rejected } from './vector-constants.ts';
import { toCommonVerdict, toMask, verdictNumbers, type Verdicts } from './verdicts.ts';

export class PackPart implements Part {
  readonly kernel: Kernel;
  readonly reader: SegmentReader;
  readonly slotCount: number;
  readonly scopes: readonly BlockScope[];

  private constructor(
    kernel: Kernel,
    reader: SegmentReader,
    { slotCount, scopes }: Pick<Part, 'slotCount' | 'scopes'>,
  ) {
    this.kernel = kernel;
    this.reader = reader;
    this.slotCount = slotCount;
    this.scopes = scopes;
  }

  /** Returns null if the pack has no spans. */
  static *open(kernel: Kernel, reader: SegmentReader): WaitingJob<PackPart | null> {
    const column = yield* reader.read(scopeColumn);
    return column.slotCount === 0 ? null : new PackPart(kernel, reader, column);
  }

  putCodes(codes: Uint8Array | Uint16Array | Uint32Array): Vector {
    return this.kernel.op.widen(this.kernel.put(codes), codes.length, codes.BYTES_PER_ELEMENT);
  }

  putVerdicts(verdicts: SlotVerdicts): Verdicts {
    return typeof verdicts === 'number' ? toCommonVerdict(verdicts) : this.putCodes(verdicts);
  }

  copyVerdicts(verdicts: Verdicts): SlotVerdicts {
    if (typeof verdicts === 'string') return verdictNumbers[verdicts];
    return this.kernel.copyBytes(this.kernel.op.narrow(verdicts, this.slotCount), this.slotCount);
  }

  /** Returns a mask of the spans in some blocks, or null if those are all entries. */
  *selectBlocks(blocks: readonly LogIndex[]): WaitingJob<Vector | null> {
    const { first, last } = this.reader.segment;
    if (blocks.length === last - first + 1) return null;
    const { kernel } = this;
    const entryMask = kernel.op.createVector(rejected, last - first + 1);
    for (const index of blocks) kernel.setWord(entryMask, index - first, 0);
    return kernel.op.gather(yield* this.readEntries(), this.slotCount, entryMask, rejected);
  }

  /** Returns those of the selection's blocks that have a selected span. */
  *listSelectedBlocks({ blocks, verdicts }: Selection): WaitingJob<readonly LogIndex[]> {
    if (typeof verdicts === 'number') return blocks;
    const { first, last } = this.reader.segment;
    const { kernel, slotCount } = this;
    const entries = kernel.op.combine(
      yield* this.readEntries(),
      toMask(this, this.putCodes(verdicts)),
      slotCount,
      bitwiseOr,
    );
    const used = kernel.op.findUsedCodes(entries, slotCount, last - first + 1);
    return blocks.filter((index) => kernel.getWord(used, index - first) === 0);
  }

  readClasses<Scope>(fields: Fields, scopes: PartScopes<Scope>): WaitingJob<PartClasses<Scope>> {
    return readFewestClasses(this.kernel, fields, (needed) => this.#readClasses(needed, scopes));
  }

  *#readClasses<Scope>({ packColumn }: Fields, scopes: PartScopes<Scope>): WaitingJob<PartClasses<Scope>> {
    const { classCount, spans, offsets, scopeNumbers, codes } = yield* this.reader.read(packColumn);
    const { kernel } = this;
    const positions = kernel.op.gather(this.putCodes(scopeNumbers), classCount, kernel.putVector(scopes.positions), 0);
    const address = kernel.op.createClasses(
      classCount,
      kernel.put(spans),
      this.putCodes(offsets),
      positions,
      this.putCodes(codes),
    );
    return new PartClasses(this, address, scopes.distinct);
  }

  /** The dictionaries of a pack are cheaper to read than its classes. */
  *mayContain({ attributeKeys }: Fields, substring: Buffer): WaitingJob<boolean> {
    for (const key of attributeKeys)
      if (mayContainSubstring(yield* this.reader.read(defineTextColumn(key)), substring)) return true;
    return false;
  }

  *readSteps(bounds: StepBounds): WaitingJob<PartSteps> {
    const { minNs, maxNs } = yield* this.reader.read(startRangeColumn);
    return yield* bounds.ofTimes.assign(this, minNs, maxNs, () => this.readStarts());
  }

  *readStarts(): WaitingJob<Address> {
    return this.kernel.put((yield* this.reader.read(startColumn)).words);
  }

  *readEnds(): WaitingJob<Address> {
    return this.kernel.put((yield* this.reader.read(endColumn)).words);
  }

  *readSpanIds(): WaitingJob<Address> {
    return this.kernel.put((yield* this.reader.read(spanIdColumn)).ids);
  }

  *readParentIds(): WaitingJob<Vector> {
    const { ids, parents } = yield* this.reader.read(spanIdColumn);
    const { kernel } = this;
    return kernel.op.locateSpanIds(kernel.put(ids), kernel.putVector(parents), this.slotCount);
  }

  *readDurations(): WaitingJob<Doubles> {
    return this.kernel.putDoubles((yield* this.reader.read(durationColumn)).durationsNs);
  }

  *readEntries(): WaitingJob<Vector> {
    return this.putCodes((yield* this.reader.read(entryColumn)).entries);
  }

  *readEntryTimes(): WaitingJob<Doubles> {
    return this.kernel.putDoubles((yield* this.reader.read(entryColumn)).timesMs);
  }

  *readTraces(): WaitingJob<PartTraces> {
    const { ids } = yield* this.reader.read(traceIdColumn);
    const { traces } = yield* this.reader.read(slotTraceColumn);
    const count = ids.length / traceIdBytes;
    return {
      count,
      ids: this.kernel.op.listIdAddresses(this.kernel.put(ids), count),
      slotTraces: this.putCodes(traces),
      areOfPack: true,
    };
  }
}
