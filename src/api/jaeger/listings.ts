/** Lists of services, operations and dependencies, with the names and fields that all of Jaeger's APIs use. */
import { ListingService } from '../query/listings.ts';
import { listStoredServiceNames, toJaegerServiceName } from './service-names.ts';

export class JaegerListings {
  readonly #listings: ListingService;

  constructor(...parameters: ConstructorParameters<typeof ListingService>) {
    this.#listings = new ListingService(...parameters);
  }

  async listServices(): Promise<string[]> {
    return [...new Set((await this.#listings.listServices()).map(toJaegerServiceName))];
  }

  /** A null `spanKind` selects all kinds. */
  async listOperations(service: string, spanKind: string | null): Promise<{ name: string; spanKind: string }[]> {
    const storedNames = listStoredServiceNames(service);
    const operations = await Promise.all(storedNames.map((name) => this.#listings.listOperations(name)));
    const distinctOperations = new Map(
      operations.flat().map((operation) => [`${operation.kind} ${operation.name}`, operation]),
    );
    return [...distinctOperations.values()]
      .filter(({ kind }) => spanKind === null || kind === spanKind)
      .map(({ name, kind }) => ({ name, spanKind: kind }));
  }

  async listDependencies(
    fromMs: number,
    toMs: number,
  ): Promise<{ parent: string; child: string; callCount: number }[]> {
    return (await this.#listings.listDependencies(fromMs, toMs)).map(({ parent, child, calls }) => ({
      parent: toJaegerServiceName(parent),
      child: toJaegerServiceName(child),
      callCount: calls,
    }));
  }
}
