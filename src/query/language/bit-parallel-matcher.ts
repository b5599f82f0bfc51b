/**
 * Runs the NFA of an RE2JS pattern with one bit per state (a bit-parallel Glushkov automaton). RE2JS visits each active
 * state for each character, which is too slow for a complex pattern on a long string. Here, a shift advances 32 states
 * that follow each other, and a table lookup advances 8 that branch. The tables are filled on demand.
 */
import type { RE2JS } from 're2js';

/** An instruction of the NFA that RE2JS compiles. */
export interface Instruction {
  readonly op: number;
  readonly out: number;
  readonly arg: number;
  matchRune(codePoint: number): boolean;
}

export interface PatternProgram {
  readonly start: number;
  readonly inst: readonly Instruction[];
}

/** Opcodes of RE2JS instructions, which the library does not export. `alternations` branch to `out` and `arg`. */
export const opcodes = { alternations: [1, 2], assertion: 4, fail: 5, match: 6, characters: [8, 9], dots: [10, 11] };

/** The bits of an assertion's `arg`. A *context* is the set of those that hold between two characters. */
const assertions = { lineStart: 1, lineEnd: 2, textStart: 4, textEnd: 8, wordBoundary: 16, noWordBoundary: 32 };

/** Stands for the character before or after the text. */
const noCharacter = -1;
const lineFeed = 10;
const maxCachedMasks = 1 << 15;

/** A set of states as consecutive pairs of a word index and the bits of that word. */
type SparseStates = readonly number[];

interface Transitions {
  /** The states in which a match can start. */
  readonly initial: SparseStates;
  /** The successors of up to 8 states, by the index of their byte in the bit set, and then by its value. */
  readonly successors: (SparseStates | undefined)[][];
}

export class BitParallelMatcher {
  readonly #program: PatternProgram;
  /** State 0 accepts. Each other state consumes a character. */
  readonly #states: readonly Instruction[];
  readonly #stateIndexes: ReadonlyMap<Instruction, number>;
  /** The states whose only successor is the next state. */
  readonly #shiftMask: Int32Array;
  readonly #usedAssertions: number;
  readonly #isAnchored: boolean;
  readonly #transitionsByContext: Transitions[] = [];
  readonly #masksByCharacter = new Map<number, Int32Array>();

  constructor(compiled: RE2JS) {
    this.#program = compiled.re2().prog as PatternProgram;
    const { start, inst: instructions } = this.#program;
    const select = (...codes: number[]): Instruction[] => instructions.filter(({ op }) => codes.includes(op));
    this.#states = [...select(opcodes.match), ...select(...opcodes.characters, ...opcodes.dots)];
    this.#stateIndexes = new Map(this.#states.map((state, index) => [state, index]));
    this.#shiftMask = this.#selectStates(({ out }, index) => instructions[out] === this.#states[index + 1]);
    this.#usedAssertions = select(opcodes.assertion).reduce((bits, { arg }) => bits | arg, 0);
    this.#isAnchored = this.#computeClosure([start], ~assertions.textStart).length === 0;
  }

  /** Whether the pattern matches anywhere in `text`. */
  test(text: string): boolean {
    const shiftMask = this.#shiftMask;
    let active = new Int32Array(shiftMask.length);
    let next = new Int32Array(shiftMask.length);
    let character = text.codePointAt(0) ?? noCharacter;
    addStates(active, this.#getTransitions(this.#getContext(noCharacter, character)).initial);
    for (let offset = 0; ((active[0] as number) & 1) === 0;) {
      if (character === noCharacter) return false;
      offset += character > 0xffff ? 2 : 1;
      const nextCharacter = offset < text.length ? (text.codePointAt(offset) as number) : noCharacter;
      const context = this.#getContext(character, nextCharacter);
      const { initial, successors } = this.#getTransitions(context);
      const mask = this.#getCharacterMask(character);
      let hasAdvanced = false;
      for (let word = 0; word < active.length; word += 1) {
        const bits = (active[word] as number) & (mask[word] as number);
        active[word] = 0;
        if (bits === 0) continue;
        hasAdvanced = true;
        const shifting = bits & (shiftMask[word] as number);
        (next[word] as number) |= shifting << 1;
        if (shifting < 0) (next[word + 1] as number) |= 1;
        for (let branching = bits ^ shifting, byte = 4 * word; branching !== 0; branching >>>= 8, byte += 1) {
          const value = branching & 0xff;
          if (value !== 0)
            addStates(next, ((successors[byte] ??= [])[value] ??= this.#computeSuccessors(byte, value, context)));
        }
      }
      if (!hasAdvanced && this.#isAnchored) return false;
      addStates(next, initial);
      const cleared = active;
      active = next;
      next = cleared;
      character = nextCharacter;
    }
    return true;
  }

  #getContext(before: number, after: number): number {
    if (this.#usedAssertions === 0) return 0;
    let context =
      isWordCharacter(before) === isWordCharacter(after) ? assertions.noWordBoundary : assertions.wordBoundary;
    if (before === noCharacter) context |= assertions.textStart | assertions.lineStart;
    if (before === lineFeed) context |= assertions.lineStart;
    if (after === noCharacter) context |= assertions.textEnd | assertions.lineEnd;
    if (after === lineFeed) context |= assertions.lineEnd;
    return context & this.#usedAssertions;
  }

  #getTransitions(context: number): Transitions {
    return (this.#transitionsByContext[context] ??= {
      initial: this.#computeClosure([this.#program.start], context),
      successors: [],
    });
  }

  /** Returns the states that can consume the character. */
  #getCharacterMask(character: number): Int32Array {
    return this.#masksByCharacter.get(character) ?? this.#addCharacterMask(character);
  }

  #addCharacterMask(character: number): Int32Array {
    const masks = this.#masksByCharacter;
    const mask = this.#selectStates((state) => state.matchRune(character));
    if (masks.size >= maxCachedMasks) masks.clear();
    masks.set(character, mask);
    return mask;
  }

  #selectStates(isSelected: (state: Instruction, index: number) => boolean): Int32Array {
    const bits = new Int32Array(Math.ceil(this.#states.length / 32));
    for (let index = 1; index < this.#states.length; index += 1)
      if (isSelected(this.#states[index] as Instruction, index)) (bits[index >>> 5] as number) |= 1 << index;
    return bits;
  }

  #computeSuccessors(byte: number, value: number, context: number): SparseStates {
    const states = this.#states.slice(8 * byte, 8 * byte + 8).filter((_, bit) => (value & (1 << bit)) !== 0);
    return this.#computeClosure(
      states.map(({ out }) => out),
      context,
    );
  }

  /** Returns the states that the instructions at `positions` reach without consuming a character. */
  #computeClosure(positions: readonly number[], context: number): SparseStates {
    const words = new Map<number, number>();
    // Iteration also visits the elements that are added to the set.
    const reachable = new Set(positions);
    for (const position of reachable) {
      const instruction = this.#program.inst[position] as Instruction;
      const { op, out, arg } = instruction;
      const index = this.#stateIndexes.get(instruction);
      if (index !== undefined) words.set(index >>> 5, (words.get(index >>> 5) ?? 0) | (1 << index));
      else if (opcodes.alternations.includes(op)) reachable.add(out).add(arg);
      else if (op === opcodes.assertion ? (arg & ~context) === 0 : op !== opcodes.fail) reachable.add(out);
    }
    return [...words].flat();
  }
}

function addStates(target: Int32Array, states: SparseStates): void {
  for (let index = 0; index < states.length; index += 2)
    (target[states[index] as number] as number) |= states[index + 1] as number;
}

const wordCharacters = Array.from({ length: 128 }, (_, code) => /\w/.test(String.fromCodePoint(code)));

const isWordCharacter = (character: number): boolean =>
  character >= 0 && character < wordCharacters.length && wordCharacters[character] === true;
