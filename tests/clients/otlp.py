"""OpenTelemetry's exporter writes metrics, which get Prometheus' names. Arguments: the HTTP and the SQL address."""

import json
import sys
import urllib.request

import psycopg
from opentelemetry.exporter.otlp.proto.http import Compression
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2 as messages
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader, MetricExportResult
from opentelemetry.sdk.metrics.view import ExponentialBucketHistogramAggregation, View
from opentelemetry.sdk.resources import Resource

base, database = f"http://{sys.argv[1]}", f"postgresql://postgres@{sys.argv[2]}/postgres"
reader = InMemoryMetricReader()
resource = {"service.namespace": "shop", "service.name": "cart", "service.instance.id": "one", "host.name": "oslo"}
meter = MeterProvider([reader], Resource(resource)).get_meter("test")
meter.create_counter("http.sent", "By", "Bytes sent.").add(7, {"http.status": 200, "tls": True, "via": ["a", "b"]})
meter.create_up_down_counter("queue.length", "{job}").add(-2)
meter.create_gauge("cpu.utilization", "1").set(0.25, {"weight": 1.5})
durations = meter.create_histogram("wait", "s", explicit_bucket_boundaries_advisory=[0.5, 1.0])
for seconds in (0.25, 0.75, 4):
    durations.record(seconds)

data = reader.get_metrics_data()
for path, compression in (("/v1/metrics", Compression.Gzip), ("/api/v1/otlp/v1/metrics", Compression.NoCompression)):
    exporter = OTLPMetricExporter(base + path, compression=compression, timeout=120)
    assert exporter.export(data) == MetricExportResult.SUCCESS

with psycopg.connect(database) as connection:
    rows = connection.execute("SELECT DISTINCT ON (_series) metric, labels, value FROM prometheus ORDER BY _series")
    rows = rows.fetchall()
expected = [
    ("cpu_utilization_ratio", {"weight": "1.5"}, 0.25),
    ("http_sent_bytes_total", {"http_status": "200", "tls": "true", "via": '["a","b"]'}, 7),
    ("queue_length", {}, -2),
    ("target_info", {"host_name": "oslo"}, 1),
    ("wait_seconds_bucket", {"le": "+Inf"}, 3),
    ("wait_seconds_bucket", {"le": "0.5"}, 1),
    ("wait_seconds_bucket", {"le": "1"}, 2),
    ("wait_seconds_count", {}, 3),
    ("wait_seconds_sum", {}, 5),
]
target = {"job": "shop/cart", "instance": "one"}
scoped = target | {"otel_scope_name": "test"}
expected = [(name, labels | (target if name == "target_info" else scoped), value) for name, labels, value in expected]
assert rows == expected, rows

metadata = json.load(urllib.request.urlopen(f"{base}/api/v1/metadata"))["data"]
assert metadata["http_sent_bytes_total"] == [{"type": "counter", "help": "Bytes sent.", "unit": "bytes"}], metadata

# The SDK begins at scale 20, which is reduced to schema 8.
reader = InMemoryMetricReader()
view = View(instrument_name="lag", aggregation=ExponentialBucketHistogramAggregation())
lag = MeterProvider([reader], Resource(resource), views=[view]).get_meter("test").create_histogram("lag", "s")
for seconds in (0, 1.5, 1.501):
    lag.record(seconds)
assert exporter.export(reader.get_metrics_data()) == MetricExportResult.SUCCESS
with psycopg.connect(database) as connection:
    query = "SELECT value, get_byte(histogram, 2) FROM prometheus WHERE metric = 'lag_seconds'"
    assert connection.execute(query).fetchall() == [(None, 8)]

# The SDK makes no summaries, and does not show a partial success to its caller.
request = messages.ExportMetricsServiceRequest()
metrics = request.resource_metrics.add().scope_metrics.add().metrics
metrics.add(name="sizes").exponential_histogram.data_points.add(count=1)
metrics.add(name="old").summary.data_points.add(count=2, sum=3).quantile_values.add(quantile=0.5, value=4)
metrics.add(name="old.ended").gauge.data_points.add(flags=1)
headers = {"Content-Type": "application/x-protobuf"}
answer = urllib.request.urlopen(urllib.request.Request(f"{base}/v1/metrics", request.SerializeToString(), headers))
partial = messages.ExportMetricsServiceResponse.FromString(answer.read()).partial_success
assert partial.rejected_data_points == 1 and '"sizes"' in partial.error_message, partial
with psycopg.connect(database) as connection:
    rows = connection.execute("SELECT _series, value FROM prometheus WHERE metric LIKE 'old%'").fetchall()
assert dict(rows) == {"old_count{}": 2, "old_sum{}": 3, 'old{"quantile":"0.5"}': 4, "old_ended{}": None}, rows
