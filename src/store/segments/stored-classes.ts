/**
 * Class columns in a run index. It stores one for the scopes and one for each field, and a scan combines those that it
 * needs. Similar spans are adjacent, so the codes are run-length encoded. query/vector/wasm/sections.ts decodes them.
 *
 *   value count | value lengths | values | repeat count | repeat lengths | repeat codes
 *
 * A value is a partial span. Values are numbered by first use, so a code is stored as 0 if it is the next new one, and
 * otherwise plus one. The section of the scopes has empty values, whose numbers are those of the part's scopes.
 */
import { ByteWriter } from '../varint.ts';

/** Encodes the slots of a part, and reuses its tables for the next one. */
export class ClassEncoder {
  /** Per ID: its number in the current section plus one, or 0. */
  #numbers = new Uint32Array(0);
  #lengths = new Uint32Array(0);
  #codes = new Uint32Array(0);

  /** `ids` has a value ID below `idCount` for each slot. Also returns the IDs in the order of their numbers. */
  encode(ids: Uint32Array, idCount: number, getValue: (id: number) => Uint8Array): [Uint8Array, ids: number[]] {
    if (this.#numbers.length < idCount) this.#numbers = new Uint32Array(2 * idCount);
    if (this.#codes.length < ids.length) [this.#lengths, this.#codes] = [ids.slice(), ids.slice()];
    const usedIds: number[] = [];
    const repeatCount = this.#findRepeats(ids, usedIds);
    const values = usedIds.map(getValue);
    const writer = new ByteWriter();
    writer.writeVarint(values.length);
    for (const { length } of values) writer.writeVarint(length);
    for (const value of values) writer.writeBytes(value);
    writer.writeVarint(repeatCount);
    writer.writeVarints(this.#lengths, 0, repeatCount);
    writer.writeVarints(this.#codes, 0, repeatCount);
    for (const id of usedIds) this.#numbers[id] = 0;
    return [writer.bytes, usedIds];
  }

  #findRepeats(ids: Uint32Array, usedIds: number[]): number {
    const [numbers, lengths, codes] = [this.#numbers, this.#lengths, this.#codes];
    let repeatCount = 0;
    for (let slot = 0; slot < ids.length; repeatCount += 1) {
      const start = slot;
      const id = ids[slot] as number;
      while (slot < ids.length && ids[slot] === id) slot += 1;
      lengths[repeatCount] = slot - start;
      codes[repeatCount] = numbers[id] as number;
      if (numbers[id] === 0) numbers[id] = usedIds.push(id);
    }
    return repeatCount;
  }
}
