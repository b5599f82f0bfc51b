/** The resources that spans come from. Each block has them again, so they are looked up by their bytes. */
import { resourceAttributes, serviceName } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { addText, isShort } from './attribute-texts.ts';
import type { Place } from './watched-span.ts';

const placesMax = 4_096;

export class Places {
  #places = new Map<string, Place>();
  /** Of the block that is read. */
  readonly #ofScopes = new Map<Scope, Place>();

  of(scope: Scope): Place {
    const known = this.#ofScopes.get(scope);
    if (known !== undefined) return known;
    const { buffer, byteOffset, length } = scope.resourceBytes;
    const resource = Buffer.from(buffer, byteOffset, length);
    const key = resource.toString('latin1');
    let place = this.#places.get(key);
    if (place === undefined) {
      place = placeIn(resource);
      if (this.#places.size >= placesMax) this.#places = new Map();
      this.#places.set(key, place);
    }
    this.#ofScopes.set(scope, place);
    return place;
  }

  /** The next block has other scopes. */
  endBlock(): void {
    this.#ofScopes.clear();
  }
}

function placeIn(resource: Buffer): Place {
  const ranges = resourceAttributes(resource);
  const { length, start, end } = ranges;
  const attributes = new Map<string, string>();
  for (let at = 0; at < length; at += 1) {
    const [from, to] = [start[at] as number, end[at] as number];
    if (isShort(resource, from, to)) addText(attributes, resource, from, to);
  }
  // Whatever its length.
  const service = Buffer.from(serviceName(resource, ranges)).toString();
  attributes.delete('service.name');
  return { service, attributes };
}
