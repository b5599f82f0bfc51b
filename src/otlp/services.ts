/** Values of the resource attribute `service.name`, with '' for spans that have none. Null means all services. */
export type Services = ReadonlySet<string> | null;
