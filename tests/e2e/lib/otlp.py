"""An OTLP receiver that decodes with OpenTelemetry's own definitions, and prints each request as a line of JSON."""
import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

from google.protobuf.json_format import MessageToDict
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

REQUESTS = {'/v1/traces': ExportTraceServiceRequest, '/v1/metrics': ExportMetricsServiceRequest}


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        request = REQUESTS[self.path].FromString(self.rfile.read(int(self.headers['content-length'])))
        print(json.dumps({'key': self.headers['api-key'], **MessageToDict(request)}), flush=True)
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


HTTPServer(('127.0.0.1', int(sys.argv[1])), Receiver).serve_forever()
