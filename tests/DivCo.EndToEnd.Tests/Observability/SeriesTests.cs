namespace DivCo.EndToEnd.Tests.Observability;

public sealed class SeriesTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_exports_no_more_series_after_100_trials_than_after_ten()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("north", options: ["--devices", "sim:16", "--metrics"]);
        using var http = new HttpClient { BaseAddress = server.Admin };

        // This series begins with the first health check, and ten trials can end before that.
        await Deadline.Until("the first health check", async () =>
            (await Scrape()).Find(series => series.StartsWith("divco_server_ready", StringComparison.Ordinal))
        );
        var afterTen = await Train("ten", 10);
        var afterHundred = await Train("hundred", 100);
        TestContext.Current.TestOutputHelper!.WriteLine(
            $"{afterTen.Count} series after ten trials, and {afterHundred.Count} after 100 more"
        );
        Assert.Contains(afterHundred, series => series.Contains("\"hundred/", StringComparison.Ordinal));
        Assert.True(afterHundred.Count <= afterTen.Count, string.Join('\n', afterHundred.Except(afterTen)));

        // Scrapes while the sweep trains, because OpenTelemetry only learns of a series at a scrape.
        async Task<List<string>> Train(string id, int trials)
        {
            await Scrape();
            var sweep = await scenario.Submit(CreateSpec(trials), "--id", id);
            return await Deadline.Until(
                $"{id} to succeed and free its devices",
                async () =>
                {
                    var hasSucceeded = (await sweep.TryGet())?.Status.State == Api.V1.State.Succeeded;
                    var series = await Scrape();
                    var hasLeases = series.Exists(one =>
                        one.StartsWith("divco_device_lease", StringComparison.Ordinal)
                    );
                    return hasSucceeded && !hasLeases ? series : null;
                },
                Deadline.Training,
                period: TimeSpan.FromSeconds(1)
            );
        }

        async Task<List<string>> Scrape()
        {
            var text = await http.GetStringAsync("metrics", TestContext.Current.CancellationToken);
            var lines = text.Split('\n', StringSplitOptions.RemoveEmptyEntries).Where(line => line[0] != '#');
            return [.. lines.Select(line => line[..line.LastIndexOf(' ')])];
        }
    }

    private static string CreateSpec(int trials) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: short}
            spec:
              method: random
              parameters:
                tau: {distribution: uniform, min: 0.1, max: 1}
              limits: {max_trials: {{trials}}, max_concurrent: 32}
              trial:
                dataset: {name: modes}
                steps: 10
                shards: {data: 1}
            """;
}
