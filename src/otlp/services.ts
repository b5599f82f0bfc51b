/**
 * A set of service names, which are values of the resource attribute `service.name`. The name '' stands for spans
 * without a service. Null means all services.
 */
export type ServiceSet = ReadonlySet<string> | null;

/** The spans that a client may read. */
export interface ReadAccess {
  readonly services: ServiceSet;
  /** The tenants that the request selects. If the server has no tenants, this is absent, and `default` is read. */
  readonly tenants?: ReadonlySet<string> | undefined;
}
