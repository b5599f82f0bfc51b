/** Runs wasm/summarise.ts, which says what its functions do. */
import { summarizeWasm } from '../../common/program-files.ts';
import { loadWebAssembly } from '../../platform/web-assembly.ts';
import { toDataView } from '../record.ts';

type Address = number;

interface Functions {
  readonly begin: (firstNearMs: number, lastNearMs: number, withRows: boolean) => void;
  readonly readResource: (start: Address, end: Address) => void;
  readonly addScope: (service: number, place: number) => void;
  readonly addFrame: (start: Address, end: Address) => void;
  readonly addEnvelope: (start: Address, end: Address, attributesTag: number, service: number) => void;
  readonly addAttribute: (start: Address, end: Address, service: number) => void;
  readonly addName: (start: Address, end: Address, types: number) => void;
  readonly closeRows: () => void;
  readonly countFew: () => number;
  readonly fillFilter: (filter: Address, shardBytes: number, salt: number, serviceHashes: Address) => void;
  readonly filterHash: (start: Address, end: Address) => number;
  readonly roomFor: (bytes: number) => Address;
}

type Numbers =
  | ('seriesNames' | 'seriesTexts' | 'seriesSize' | 'longestNs' | 'frames')
  | ('counts' | 'firstBucket' | 'endBucket')
  | ('serviceStart' | 'serviceEnd' | 'versionStart' | 'versionEnd' | 'addressNames' | 'addressTexts')
  | ('rows' | 'rowsSize' | 'codes' | 'codeCounts' | 'codesSize')
  | ('attributeNames' | 'attributeTexts' | 'namesSize' | 'hasMoreNames' | 'types' | 'pairsOfName')
  | ('pairsSize' | 'spans' | 'rare' | 'rareSize');

type Exports = Functions & { readonly [name in Numbers]: { value: number } } & {
  readonly [time in 'nearMin' | 'nearMax' | 'farMin' | 'farMax']: { readonly value: bigint };
} & { readonly memory: { readonly buffer: ArrayBuffer } };

const instantiate = loadWebAssembly(summarizeWasm);

export class SummaryCore {
  readonly wasm = instantiate() as Exports;
  #view = toDataView(new Uint8Array(this.wasm.memory.buffer));

  /** All of the memory. A later call may move it: ask again. */
  get view(): DataView {
    const { buffer } = this.wasm.memory;
    if (this.#view.buffer !== buffer) this.#view = new DataView(buffer);
    return this.#view;
  }

  /** The bytes in [start, start + length), until the next call. */
  bytes(start: Address, length: number): Uint8Array {
    return new Uint8Array(this.wasm.memory.buffer, start, length);
  }

  /** Copies bytes to where a function can read them, until the next `put`. */
  put(bytes: Uint8Array): Address {
    const start = this.wasm.roomFor(bytes.length);
    this.bytes(start, bytes.length).set(bytes);
    return start;
  }

  // Each has megabytes of memory and gigabytes of addresses, so they are used again. A block that is never finished keeps its own.
  static readonly #free: SummaryCore[] = [];
  static take(): SummaryCore {
    return SummaryCore.#free.pop() ?? new SummaryCore();
  }
  giveBack(): void {
    SummaryCore.#free.push(this);
  }
}
