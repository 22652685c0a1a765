// Turns a node's OpenAPI description into the reference of the API.
import { code, linkTo, page, prose, sentence, table } from './markdown.mjs';
import { fieldTable, meaningOf, typeOf } from './schema.mjs';

const INTRODUCTION = `Every node serves these routes, and describes them for code generators at \`/api/v1/openapi.json\`. Send
[a token](../access.md) as \`Authorization: Bearer TOKEN\`, or a user's name and password by Basic authentication.
Bodies are JSON unless a route names another format. A \`?\` marks a field or parameter that may be absent.`;

const METHODS = ['get', 'post', 'put', 'patch', 'delete'];

const unique = (values) => [...new Set(values)];
const isError = ([status]) => Number(status) >= 400;
const capitalized = (word) => word[0].toUpperCase() + word.slice(1);

function operationsOf({ paths }) {
  return Object.entries(paths).flatMap(([route, item]) => {
    const methods = Object.keys(item).sort((a, b) => METHODS.indexOf(a) - METHODS.indexOf(b));
    return methods.map((method) => ({
      parameters: [],
      ...item[method],
      heading: code(`${method.toUpperCase()} ${route}`),
      group: capitalized(item[method].tags[0]),
    }));
  });
}

/** A line that names a body's formats, and the table of its fields unless a named type has them. */
function bodyBlocks(label, { content = {}, description }) {
  const formats = Object.entries(content).map(([format, { schema = {} }]) =>
    format === 'application/json' ? typeOf(schema) : code(format),
  );
  const note = description === 'Done' ? '' : sentence(description);
  const line = `**${label}:** ${formats.join(' or ') || 'no body'}. ${note}`;
  return [line.trim(), fieldTable(content['application/json']?.schema ?? {})];
}

function operationBlocks({ heading, summary, description, parameters, requestBody, responses }) {
  const rows = parameters
    .filter((parameter) => parameter.in !== 'path' || parameter.name !== 'stream')
    .map((parameter) => [
      code(parameter.name + (parameter.required ? '' : '?')),
      parameter.in,
      typeOf(parameter.schema),
      sentence(parameter.description),
    ]);
  const successes = Object.entries(responses).filter((response) => !isError(response));
  return [
    `### ${heading}`,
    sentence(summary),
    sentence(description),
    table(['parameter', 'in', 'type', 'meaning'], rows),
    requestBody && bodyBlocks(requestBody.required ? 'Request' : 'Optional request', requestBody),
    successes.map(([status, response]) => bodyBlocks(`Response ${status}`, response)),
  ];
}

/** The routes share their errors, so one table lists them. */
function errorTable(operations) {
  const errors = operations.flatMap(({ responses }) => Object.entries(responses).filter(isError));
  const statuses = unique(errors.map(([status]) => status)).sort();
  const rows = statuses.map((wanted) => {
    const meanings = errors.filter(([status]) => status === wanted).map(([, error]) => sentence(error.description));
    return [wanted, unique(meanings).join(' ')];
  });
  return table(['status', 'meaning'], rows);
}

function typeBlocks([name, schema]) {
  const isPlainObject = typeOf(schema) === 'object';
  return [`### ${name} type`, meaningOf(schema), !isPlainObject && `It is ${typeOf(schema)}.`, fieldTable(schema)];
}

export function apiPage(openapi) {
  const operations = operationsOf(openapi);
  const groups = unique(operations.map(({ group }) => group)).sort();
  return page([
    '# HTTP API',
    INTRODUCTION,
    "In a path, `{stream}` is a stream's name with its slashes, such as `show/final`.",
    prose(openapi.info.description),
    [...groups, 'Errors', 'Types'].map(linkTo).join(' ·\n'),
    groups.map((name) => [`## ${name}`, operations.filter(({ group }) => group === name).map(operationBlocks)]),
    '## Errors',
    `The body of an error is a ${typeOf({ $ref: 'Problem' })}, whose \`detail\` names the cause.`,
    errorTable(operations),
    '## Types',
    Object.entries(openapi.components.schemas).map(typeBlocks),
  ]);
}
