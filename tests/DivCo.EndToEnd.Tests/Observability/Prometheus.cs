using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace DivCo.EndToEnd.Tests.Observability;

/// <summary>Debian's Prometheus with the rules of this repository. It scrapes the scenario's servers every second, as those of the namespace lab.</summary>
internal sealed class Prometheus : IDisposable
{
    private const string Executable = "/usr/bin/prometheus";
    private readonly HttpClient _http;

    private Prometheus(Uri address) => _http = new HttpClient { BaseAddress = address };

    /// <summary>Returns the reason why Prometheus can't be started here. Null if it can.</summary>
    public static string? FindSkipReason() =>
        File.Exists(Executable) ? null : $"{Executable} is not installed (Debian: prometheus)";

    /// <param name="rules">Folder with recording.yaml and alerts.yaml.</param>
    public static async Task<Prometheus> Start(Scenario scenario, string rules, IEnumerable<Uri> targets)
    {
        var config = scenario.Write(
            "prometheus.yaml",
            $$"""
            global: {scrape_interval: 1s, evaluation_interval: 1s}
            rule_files: ["{{rules}}/recording.yaml", "{{rules}}/alerts.yaml"]
            scrape_configs:
              - {job_name: divco, static_configs: [{targets: [{{string.Join(
                ", ",
                targets.Select(target => $"\"{target.Authority}\"")
            )}}], labels: {namespace: lab} }]}
            """
        );
        var address = $"127.0.0.1:{FreePorts.Take()}";
        scenario.Start(
            "prometheus",
            Executable,
            [
                $"--config.file={config}",
                $"--web.listen-address={address}",
                $"--storage.tsdb.path={scenario.Folder}/prometheus",
            ]
        );
        var prometheus = new Prometheus(new Uri($"http://{address}"));
        await Deadline.Until("Prometheus to be ready", async () => await prometheus.IsReady() ? "ready" : null);
        return prometheus;
    }

    /// <summary>Evaluates an expression and returns how many of its series have a value now. NaN doesn't count.</summary>
    public async Task<int> Answers(string expression) => (await Query(expression)).Count;

    /// <summary>Returns the series of an expression that have a finite value now.</summary>
    public async Task<List<(Dictionary<string, string> Labels, double Value)>> Query(string expression)
    {
        var data = await Get($"query?query={Uri.EscapeDataString(expression)}");
        var all =
            from series in data["result"]!.AsArray()
            let text = ((string)series["value"]![1]!).Replace("Inf", "Infinity", StringComparison.Ordinal)
            let labels = series["metric"].Deserialize<Dictionary<string, string>>()!
            select (Labels: labels, Value: double.Parse(text, CultureInfo.InvariantCulture));
        return [.. all.Where(series => double.IsFinite(series.Value))];
    }

    /// <summary>Evaluates an expression at every second of the last minutes. Fails if Prometheus can't, for example because a join is ambiguous.</summary>
    public Task EvaluateHistory(string expression)
    {
        var now = TimeProvider.System.GetUtcNow().ToUnixTimeSeconds();
        return Get($"query_range?query={Uri.EscapeDataString(expression)}&start={now - 300}&end={now}&step=1");
    }

    /// <summary>Returns the values of a label in some series, as Grafana's label_values does.</summary>
    public async Task<string[]> ListValues(string label, string series) =>
        (await Get($"label/{label}/values?match[]={Uri.EscapeDataString(series)}")).Deserialize<string[]>()!;

    public async Task<IReadOnlyList<string>> FiringAlerts()
    {
        using var json = JsonDocument.Parse(
            await _http.GetStringAsync("/api/v1/alerts", TestContext.Current.CancellationToken)
        );
        return
        [
            .. json
                .RootElement.GetProperty("data")
                .GetProperty("alerts")
                .EnumerateArray()
                .Where(alert => alert.GetProperty("state").GetString() == "firing")
                .Select(alert => alert.GetProperty("labels").GetProperty("alertname").GetString()!)
                .Distinct()
                .Order(),
        ];
    }

    public void Dispose() => _http.Dispose();

    private async Task<JsonNode> Get(string path)
    {
        using var answer = await _http.GetAsync($"/api/v1/{path}", TestContext.Current.CancellationToken);
        var text = await answer.Content.ReadAsStringAsync(TestContext.Current.CancellationToken);
        Assert.True(answer.IsSuccessStatusCode, $"{Uri.UnescapeDataString(path)}: {text}");
        return JsonNode.Parse(text)!["data"]!;
    }

    private async Task<bool> IsReady()
    {
        try
        {
            return (await _http.GetAsync("/-/ready", TestContext.Current.CancellationToken)).IsSuccessStatusCode;
        }
        catch (HttpRequestException)
        {
            return false;
        }
    }
}
