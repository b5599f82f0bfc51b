/**
 * A set of service names, which are values of the resource attribute `service.name`. The name '' stands for spans
 * without a service. Null means all services.
 */
export type ServiceSet = ReadonlySet<string> | null;
