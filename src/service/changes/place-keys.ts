/**
 * Which attributes tell the places of a service apart: versions, regions, hosts, pods. They are found, and not configured. Of
 * several that tell the same places apart, such as the name and the address of a host, one is enough.
 */
import type { CallAttribute, Place } from './watched-span.ts';

const valuesMin = 2;
const valuesMax = 64;
/** The oldest ones are forgotten, for example pods that are long gone. */
const placesMax = 256;
/** With each of the first places, the keys are chosen anew. Then it is once a minute, as some services have thousands of places. */
const firstPlaces = 16;
/** The ones that sent no spans for the longest time are forgotten. Their names can be made of ids. */
const servicesMax = 1_000;
const preferred = ['service.version', 'cloud.region', 'k8s.pod.name', 'host.name', 'service.instance.id'];

interface Service {
  readonly places: Set<Place>;
  keys: readonly string[];
  /** The minute in which they were chosen. */
  minute: number;
  values: Map<Place, readonly CallAttribute[]>;
}

export class PlaceKeys {
  /** By name. */
  readonly #services = new Map<string, Service>();

  /** The attributes that tell this place from others of its service. `minute`: the time of the log. */
  valuesOf(place: Place, minute: number): readonly CallAttribute[] {
    const service = this.#serviceOf(place);
    const known = service.values.get(place);
    if (known !== undefined) return known;
    const { places } = service;
    places.add(place);
    const [oldest] = places;
    if (places.size > placesMax && oldest !== undefined) {
      places.delete(oldest);
      service.values.delete(oldest);
    }
    if (places.size <= firstPlaces || minute !== service.minute) {
      service.minute = minute;
      service.keys = keysOf([...places]);
      service.values = new Map([...places].map((one) => [one, attributesOf(one, service.keys)]));
    } else service.values.set(place, attributesOf(place, service.keys));
    return service.values.get(place) ?? [];
  }

  #serviceOf({ service: name }: Place): Service {
    const service = this.#services.get(name) ?? { places: new Set(), keys: [], minute: -1, values: new Map() };
    this.#services.delete(name);
    this.#services.set(name, service);
    const [oldest] = this.#services.keys();
    if (this.#services.size > servicesMax && oldest !== undefined) this.#services.delete(oldest);
    return service;
  }
}

function keysOf(places: readonly Place[]): readonly string[] {
  const all = [...new Set(places.flatMap(({ attributes }) => [...attributes.keys()]))];
  const byDivision = new Map<string, string>();
  for (const key of all.toSorted((one, other) => rankOf(one) - rankOf(other) || (one < other ? -1 : 1))) {
    const numbers = new Map<string | undefined, number>();
    const division = places.map(({ attributes }) => {
      const value = attributes.get(key);
      if (!numbers.has(value)) numbers.set(value, numbers.size);
      return numbers.get(value);
    });
    if (numbers.size < valuesMin || numbers.size > valuesMax) continue;
    const name = division.join();
    if (!byDivision.has(name)) byDivision.set(name, key);
  }
  return [...byDivision.values()];
}

function rankOf(key: string): number {
  const rank = preferred.indexOf(key);
  return rank < 0 ? preferred.length : rank;
}

const attributesOf = ({ attributes }: Place, keys: readonly string[]): CallAttribute[] =>
  keys.flatMap((key) => {
    const value = attributes.get(key);
    return value === undefined ? [] : [{ id: `${key}=${value}`, key, value, isOfPlace: true }];
  });
