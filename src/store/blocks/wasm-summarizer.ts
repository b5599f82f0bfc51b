/** The host side of wasm/summarise.ts, which documents the exported functions and globals. */
import { summarizeWasmUrl } from '../../common/program-files.ts';
import { loadWebAssembly } from '../../platform/web-assembly.ts';
import { toDataView } from '../record.ts';

type Address = number;

interface WasmFunctions {
  readonly begin: (firstNearMs: number, lastNearMs: number, format: number) => void;
  readonly readResource: (start: Address, end: Address) => void;
  readonly addScope: (service: number, deployment: number) => void;
  readonly addFrame: (start: Address, end: Address) => void;
  /** Adds the attributes of a resource or an instrumentation scope. */
  readonly addEnvelope: (start: Address, end: Address, attributesTag: number, service: number) => void;
  readonly addAttribute: (start: Address, end: Address, service: number) => void;
  readonly addName: (start: Address, end: Address, types: number) => void;
  readonly closeRows: () => void;
  /** Returns the number of distinct values of low-cardinality attributes, counted once per service. */
  readonly countFew: () => number;
  readonly fillFilter: (filter: Address, shardBytes: number, salt: number, serviceHashes: Address) => void;
  readonly filterHash: (start: Address, end: Address) => number;
  /** Returns the input buffer, which it grows to at least `bytes`. */
  readonly roomFor: (bytes: number) => Address;
}

type WasmGlobal =
  | ('seriesNames' | 'seriesTexts' | 'seriesSize' | 'longestNs' | 'frames')
  | ('counts' | 'firstBucket' | 'endBucket')
  | ('serviceStart' | 'serviceEnd' | 'versionStart' | 'versionEnd' | 'addressNames' | 'addressTexts')
  | ('rows' | 'rowsSize' | 'codes' | 'codeCounts' | 'codesSize')
  | ('attributeNames' | 'attributeTexts' | 'namesSize' | 'hasMoreNames' | 'types' | 'pairsOfName')
  | ('pairsSize' | 'spans' | 'rare' | 'rareSize');

type WasmExports = WasmFunctions & { readonly [name in WasmGlobal]: { value: number } } & {
  readonly [time in 'nearMin' | 'nearMax' | 'farMin' | 'farMax' | 'recordMin' | 'recordMax']: {
    readonly value: bigint;
  };
} & { readonly memory: { readonly buffer: ArrayBuffer } };

const instantiate = loadWebAssembly(summarizeWasmUrl);

export class WasmSummarizer {
  readonly wasm = instantiate() as WasmExports;
  #view = toDataView(new Uint8Array(this.wasm.memory.buffer));

  /** A view of the whole memory. Any call into WebAssembly can invalidate the view, so do not cache it. */
  get view(): DataView {
    const { buffer } = this.wasm.memory;
    if (this.#view.buffer !== buffer) this.#view = new DataView(buffer);
    return this.#view;
  }

  /** Returns a view of [start, start + length), which is valid until the next call into WebAssembly. */
  getBytes(start: Address, length: number): Uint8Array {
    return new Uint8Array(this.wasm.memory.buffer, start, length);
  }

  /** Copies bytes into the input buffer and returns their address. The next call overwrites them. */
  writeInput(bytes: Uint8Array): Address {
    const start = this.wasm.roomFor(bytes.length);
    this.getBytes(start, bytes.length).set(bytes);
    return start;
  }

  // Instances are pooled, because each uses megabytes of memory and gigabytes of address space. An instance whose
  // summary is never finished does not return to the pool.
  static readonly #pool: WasmSummarizer[] = [];
  static acquire(): WasmSummarizer {
    return WasmSummarizer.#pool.pop() ?? new WasmSummarizer();
  }
  release(): void {
    WasmSummarizer.#pool.push(this);
  }
}
