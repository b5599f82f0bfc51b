/** Scans an unpacked block row by row for the spans, or log records, that match and start in a time range. */
import { limits } from '../../common/limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import { allFrames } from '../filter/pruning.ts';
import { SubstringFinder } from '../filter/substring-finder.ts';
import type { ScopeMatcher, SpanMatcher } from '../filter/span-matcher.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { EntryBlock, Frame } from './block-cache.ts';
import type { CandidateBlock } from './candidate-blocks.ts';
import type { SpanVisitor } from './span-slice.ts';

const spansPerYield = 32;

/** Reuses its buffers, so its jobs must not overlap. */
export class BlockScan {
  readonly #matcher: SpanMatcher;
  readonly #time: TimeRangeNs;
  readonly #retainsFrames: boolean;
  readonly #fields = new SpanFields();
  #scratch: Uint8Array | null = null;

  /** With `retainsFrames`, each block caches its decompressed frames that have a match. */
  constructor(matcher: SpanMatcher, time: TimeRangeNs, { retainsFrames }: { readonly retainsFrames: boolean }) {
    this.#matcher = matcher;
    this.#time = time;
    this.#retainsFrames = retainsFrames;
  }

  /** `block` must be the opened `candidate`. */
  *scan(block: EntryBlock, candidate: CandidateBlock, visit: SpanVisitor): Generator<void, void, void> {
    // The mask of a summary that was read before a block was rewritten does not apply to the new frames.
    const frameMask = block.isRewritten ? allFrames : candidate.frameMask;
    const scratch = (this.#scratch ??= new Uint8Array(limits.frameRawBytesTarget + 1));
    const matchers: ScopeMatcher[] = [];
    let { requiredSubstring } = this.#matcher;
    if (requiredSubstring !== null) {
      // The last frame ends with the resources and scopes, which can supply the substring for any span.
      const { raw, end } = block.frame(block.frameCount - 1, scratch);
      if (toBuffer(raw).includes(requiredSubstring, end)) requiredSubstring = null;
    }
    for (let frameNumber = 0; frameNumber < block.frameCount; frameNumber += 1) {
      if ((frameMask & (1 << (frameNumber & 7))) === 0) continue;
      const frame = block.frame(frameNumber, scratch);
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
