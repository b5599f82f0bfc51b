/** Scans a block for the visible spans, or log records, that meet a condition and start in a time range. */
import { limits } from '../../common/limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { Executor } from '../../platform/executor.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import { allFrames } from '../filter/pruning.ts';
import { SubstringFinder } from '../filter/substring-finder.ts';
import { compileSpanCondition, noMatch, type ScopeMatcher, type SpanMatcher } from '../filter/span-matcher.ts';
import type { SpanCondition } from '../language/query.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { EntryBlock, Frame, OpenBlock } from './block-cache.ts';
import { type CandidateBlock, findPack } from './candidate-blocks.ts';
import { PackScan } from './pack-scan.ts';
import type { SpanVisitor } from './span-slice.ts';
import type { Visibility } from '../visibility.ts';

const spansPerYield = 32;

export interface BlockScanOptions {
  /** Whether each block caches its decompressed frames that have a match, for a later read of the matching traces. */
  readonly retainsFrames?: boolean;
  readonly contents?: 'spans' | 'records';
  readonly visibility: Visibility;
}

/** Reuses its buffers, so its jobs must not overlap. */
export class BlockScan {
  readonly #condition: SpanCondition;
  readonly #allowsScope: Visibility['allowsScope'];
  readonly #matcher: SpanMatcher;
  readonly #time: TimeRangeNs;
  readonly #retainsFrames: boolean;
  readonly #fields = new SpanFields();
  readonly #scratch = new Uint8Array(limits.frameRawBytesTarget + 1);
  #packScan: PackScan | null = null;

  /** Throws a PatternError if the condition has an invalid or oversized pattern. */
  constructor(
    condition: SpanCondition,
    time: TimeRangeNs,
    { retainsFrames = false, contents = 'spans', visibility }: BlockScanOptions,
  ) {
    const matcher = compileSpanCondition(condition);
    this.#condition = condition;
    this.#allowsScope = visibility.select(contents).allowsScope;
    this.#matcher = {
      ...matcher,
      forScope: (scope) => (this.#allowsScope(scope) ? matcher.forScope(scope) : noMatch),
    };
    this.#time = time;
    this.#retainsFrames = retainsFrames;
  }

  get packScan(): PackScan {
    return (this.#packScan ??= new PackScan(this.#condition, this.#matcher, this.#time, this.#allowsScope));
  }

  /** Returns `blocks` without those that belong to a pack in which no span matches. */
  async dropUnmatchedPacks(
    blocks: readonly CandidateBlock[],
    executor: Pick<Executor, 'run'>,
  ): Promise<CandidateBlock[]> {
    const remainingBlocks: CandidateBlock[] = [];
    for (const block of blocks)
      if (findPack(block) === null || (await this.packScan.mayMatch(block, executor))) remainingBlocks.push(block);
    return remainingBlocks;
  }

  /** `block` must be the opened `candidate`. */
  scan(block: OpenBlock, candidate: CandidateBlock, visit: SpanVisitor): Generator<void, void, void> {
    if (block instanceof PackedBlock) return this.packScan.scan(block.pack, [candidate], visit);
    // The mask of a summary that was read before a block was rewritten does not apply to the new frames.
    return this.#scanEntry(block, block.isRewritten ? (candidate.sampleMask ?? allFrames) : candidate.frameMask, visit);
  }

  *#scanEntry(block: EntryBlock, frameMask: number, visit: SpanVisitor): Generator<void, void, void> {
    const matchers: ScopeMatcher[] = [];
    let { requiredSubstring } = this.#matcher;
    if (requiredSubstring !== null) {
      // The last frame ends with the resources and scopes, which can supply the substring for any span.
      const { raw, end } = block.frame(block.frameCount - 1, this.#scratch);
      if (toBuffer(raw).includes(requiredSubstring, end)) requiredSubstring = null;
    }
    for (let frameNumber = 0; frameNumber < block.frameCount; frameNumber += 1) {
      if ((frameMask & (1 << (frameNumber & 7))) === 0) continue;
      const frame = block.frame(frameNumber, this.#scratch);
      if (requiredSubstring === null || toBuffer(frame.raw).includes(requiredSubstring)) {
        const hasMatch = yield* this.#scanFrame(frame, block.scopes, matchers, visit);
        if (hasMatch && this.#retainsFrames) block.retainCopy(frameNumber, frame);
      }
      yield;
    }
  }

  /** `matchers` caches the matcher of each scope. Returns whether any span was visited. */
  *#scanFrame(
    { raw, end }: Frame,
    scopes: readonly BlockScope[],
    matchers: ScopeMatcher[],
    visit: SpanVisitor,
  ): Generator<void, boolean, void> {
    const fields = this.#fields;
    const { fromNs, toNs } = this.#time;
    const bytes = toBuffer(raw);
    const substringFinder = new SubstringFinder(bytes);
    let hasMatch = false;
    for (let spanNumber = 1, cursor = new SpanCursor(raw, 0, end); cursor.next(); spanNumber += 1) {
      if (spanNumber % spansPerYield === 0) yield;
      const scope = scopes[cursor.scope] as BlockScope;
      const matcher = (matchers[cursor.scope] ??= this.#matcher.forScope(scope));
      if (matcher.verdict === 'none') continue;
      if (matcher.requiredSubstring !== null && !substringFinder.contains(matcher.requiredSubstring, cursor)) continue;
      fields.read(bytes, cursor.start, cursor.end);
      if (matcher.verdict === 'some' && !matcher.matches(bytes, fields)) continue;
      const { startNs } = fields;
      if (startNs < fromNs || startNs > toNs) continue;
      hasMatch = true;
      visit(scope, bytes, fields);
    }
    return hasMatch;
  }
}

const toBuffer = ({ buffer, byteOffset, length }: Uint8Array): Buffer => Buffer.from(buffer, byteOffset, length);
