/**
 * Automatically selects the resource attributes that distinguish the instances of a service: versions, regions, hosts
 * and pods. If several keys partition the instances identically, such as the name and the address of a host, only one
 * is kept.
 */
import type { CallAttribute, WatchedResource } from './watched-span.ts';

const minCardinality = 2;
const maxCardinality = 64;
/** The oldest resources are evicted, such as pods that no longer exist. */
const maxResourcesPerService = 256;
/**
 * Up to this many resources, each new one triggers a new selection of keys. Beyond it, selection runs at most once a
 * minute, because some services have thousands of resources.
 */
const eagerSelectionLimit = 16;
/** Services are evicted in LRU order, because their names can contain IDs. */
const maxServices = 1_000;
const preferredKeys = ['service.version', 'cloud.region', 'k8s.pod.name', 'host.name', 'service.instance.id'];

interface ServiceResources {
  readonly resources: Set<WatchedResource>;
  keys: readonly string[];
  /** The minute in which `keys` was selected. */
  selectionMinute: number;
  attributesByResource: Map<WatchedResource, readonly CallAttribute[]>;
}

export class ResourceKeySelector {
  /** Keyed by service name. */
  readonly #services = new Map<string, ServiceResources>();

  /**
   * Returns the attributes that distinguish this resource from the others of its service. `minute` is the log's current
   * time.
   */
  getAttributes(resource: WatchedResource, minute: number): readonly CallAttribute[] {
    const service = this.#touchService(resource);
    const cached = service.attributesByResource.get(resource);
    if (cached !== undefined) return cached;
    const { resources } = service;
    resources.add(resource);
    const [oldest] = resources;
    if (resources.size > maxResourcesPerService && oldest !== undefined) {
      resources.delete(oldest);
      service.attributesByResource.delete(oldest);
    }
    if (resources.size <= eagerSelectionLimit || minute !== service.selectionMinute) {
      service.selectionMinute = minute;
      service.keys = selectKeys([...resources]);
      service.attributesByResource = new Map(
        [...resources].map((other) => [other, pickAttributes(other, service.keys)]),
      );
    } else service.attributesByResource.set(resource, pickAttributes(resource, service.keys));
    return service.attributesByResource.get(resource) ?? [];
  }

  #touchService({ service: name }: WatchedResource): ServiceResources {
    const service = this.#services.get(name) ?? {
      resources: new Set(),
      keys: [],
      selectionMinute: -1,
      attributesByResource: new Map(),
    };
    this.#services.delete(name);
    this.#services.set(name, service);
    const [oldest] = this.#services.keys();
    if (this.#services.size > maxServices && oldest !== undefined) this.#services.delete(oldest);
    return service;
  }
}

function selectKeys(resources: readonly WatchedResource[]): readonly string[] {
  const allKeys = [...new Set(resources.flatMap(({ attributes }) => [...attributes.keys()]))];
  const keyByPartition = new Map<string, string>();
  for (const key of allKeys.toSorted((a, b) => rankKey(a) - rankKey(b) || (a < b ? -1 : 1))) {
    const classByValue = new Map<string | undefined, number>();
    const partition = resources.map(({ attributes }) => {
      const value = attributes.get(key);
      if (!classByValue.has(value)) classByValue.set(value, classByValue.size);
      return classByValue.get(value);
    });
    if (classByValue.size < minCardinality || classByValue.size > maxCardinality) continue;
    const signature = partition.join();
    if (!keyByPartition.has(signature)) keyByPartition.set(signature, key);
  }
  return [...keyByPartition.values()];
}

function rankKey(key: string): number {
  const rank = preferredKeys.indexOf(key);
  return rank < 0 ? preferredKeys.length : rank;
}

const pickAttributes = ({ attributes }: WatchedResource, keys: readonly string[]): CallAttribute[] =>
  keys.flatMap((key) => {
    const value = attributes.get(key);
    return value === undefined ? [] : [{ id: `${key}=${value}`, key, value, source: 'resource' }];
  });
