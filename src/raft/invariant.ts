/** A broken invariant of the protocol. These checks stay on in production: a node that breaks an invariant stops. */
export class InvariantError extends Error {
  override readonly name = 'InvariantError';
}

export function invariant(holds: boolean, message: string): asserts holds {
  if (!holds) throw new InvariantError(message);
}
