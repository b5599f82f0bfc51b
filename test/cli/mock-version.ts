/** Lets a mock server pass the version check that precedes a command's first request. */
import type { RequestListener } from 'node:http';
import { version, versionHeader } from '../../src/common/version.ts';

export const withVersion =
  (listener: RequestListener): RequestListener =>
  (request, response) => {
    if (request.url?.endsWith('/livez') === true) response.writeHead(200, { [versionHeader]: version }).end();
    else listener(request, response);
  };
