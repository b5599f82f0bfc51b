/** Collects the effects of redaction on the spans of one resource, for its stamp (redaction-stamp.ts). */
import { readFieldValues } from '../encoded-fields.ts';
import { bodyKey } from '../logs/stored-record.ts';
import { keyTag, valueTag } from '../span-tags.ts';
import { makeTag, wireTypes } from '../wire.ts';
import {
  anyName,
  type EffectKind,
  encodeStamp,
  factKinds,
  listCoveringRuleFacts,
  matchesStamp,
  toEffectFact,
} from './redaction-stamp.ts';

/** Beyond these limits, an effect is recorded for all attributes. */
const maxEffects = 256;
const maxNameBytes = 1_024;
const elementTag = makeTag(1, wireTypes.bytes);
const arrayTag = makeTag(5, wireTypes.bytes);
const mapTag = makeTag(6, wireTypes.bytes);

const decodeName = (name: Uint8Array): string => Buffer.from(name).toString();

export class StampBuilder {
  readonly #effects = new Set<string>();
  readonly #overflowedKinds = new Set<EffectKind>();
  readonly #sourceStamp: string;
  readonly #isHashedByName = new Map<string, boolean>();

  /** `sourceStamp` is the stamp that the resource arrived with, if it has this node's hash key, and otherwise empty. */
  constructor(sourceStamp = '') {
    this.#sourceStamp = sourceStamp;
  }

  /** Whether the cluster from which the spans were imported has hashed this attribute with the same key. */
  isHashedBySource(name: Uint8Array): boolean {
    if (this.#sourceStamp === '' || name.length > maxNameBytes) return false;
    const key = decodeName(name);
    let isHashed = this.#isHashedByName.get(key);
    if (isHashed === undefined && this.#isHashedByName.size < maxEffects) {
      isHashed = matchesStamp(this.#sourceStamp, { facts: listCoveringRuleFacts('hashRule', [key]) });
      this.#isHashedByName.set(key, isHashed);
    }
    return isHashed === true;
  }

  addMaskedCard(): void {
    this.#effects.add(factKinds.maskedCard);
  }

  /**
   * Records an effect under every name by which a condition can reach the affected value. `keys` leads from an attribute
   * to that value. Only the entries of a log record's body have names of their own, and those within `lostValue`, an
   * AnyValue message, are affected too.
   */
  addEffect(kind: EffectKind, keys: readonly Uint8Array[], lostValue?: Uint8Array): void {
    if (this.#overflowedKinds.has(kind)) return;
    if (this.#effects.size >= maxEffects || keys.reduce((sum, { length }) => sum + length, 0) > maxNameBytes) {
      this.#overflowedKinds.add(kind);
      this.#effects.add(toEffectFact(kind, anyName));
      return;
    }
    const [attribute = '', ...entryKeys] = keys.map(decodeName);
    this.#effects.add(toEffectFact(kind, attribute));
    if (attribute !== bodyKey) return;
    for (const [depth, key] of entryKeys.entries()) {
      const path = entryKeys.slice(0, depth + 1).join('.');
      this.#effects.add(toEffectFact(kind, key)).add(toEffectFact(kind, path));
    }
    for (const entry of lostValue === undefined ? [] : listEntries(lostValue))
      this.addEffect(
        kind,
        [...keys, readFieldValues(entry, keyTag).at(-1) ?? new Uint8Array(0)],
        readFieldValues(entry, valueTag).at(-1),
      );
  }

  /** Returns null if there were no effects, so that the rules alone describe the spans. */
  build(ruleFacts: readonly string[]): string | null {
    return this.#effects.size === 0 ? null : encodeStamp([...ruleFacts, ...this.#effects]);
  }
}

/** Returns the KeyValue messages of a map, or of the maps in an array. */
function listEntries(value: Uint8Array): Uint8Array[] {
  const listElements = (tag: number): Uint8Array[] =>
    readFieldValues(value, tag).flatMap((list) => readFieldValues(list, elementTag));
  return [...listElements(mapTag), ...listElements(arrayTag).flatMap(listEntries)];
}
