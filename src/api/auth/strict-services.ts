/**
 * A gateway relies on the nodes to restrict a client's reads to its `services`, which they do only if their `--auth`
 * file has the same restriction. The gateway therefore sends a digest of the list, and a node rejects the request if it
 * would apply a different list. The header grants nothing, so it does not matter who sends it.
 */
import { hash } from 'node:crypto';
import { QuorateError } from '../../common/errors.ts';
import type { Principal, RequestMetadata } from './authorizer.ts';

export const strictServicesHeader = 'quorate-strict-services';

/** Gateways send a digest, because the list itself could exceed the size limit of headers. */
export const digestServices = (services: ReadonlySet<string>): string =>
  hash('sha256', JSON.stringify([...services].toSorted()));

const createServicesMismatchError = (): QuorateError =>
  new QuorateError(
    'forbidden',
    'the gateway restricts this client to specific services, but a node does not apply the same restriction: start the nodes with the same --auth file as the gateway',
  );

/** Throws `forbidden` if the request expects a different service restriction than `principal` has. */
export function checkStrictServices({ services }: Principal, { headers }: RequestMetadata): void {
  const expectedDigest = headers[strictServicesHeader];
  if (expectedDigest !== undefined && (services === null || digestServices(services) !== expectedDigest))
    throw createServicesMismatchError();
}
