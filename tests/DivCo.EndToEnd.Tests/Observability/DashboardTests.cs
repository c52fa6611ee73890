using System.Text.Json;
using System.Text.RegularExpressions;
using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Observability;

/// <summary>Tests of the repository's dashboards and rules, with data from a real training run.</summary>
public sealed partial class DashboardTests
{
    private const string Promtool = "/usr/bin/promtool";

    private static readonly string _folder = Path.Combine(Installation.Repository, "deploy", "observability");

    /// <summary>A choice for each variable. Alice has a failed, a running and a waiting trial.</summary>
    private static readonly Dictionary<string, string> _choices = new()
    {
        ["namespace"] = "lab",
        ["group"] = "default",
        ["owner"] = "alice",
        ["sweep"] = "broken|watched",
        ["trial"] = "broken/0|watched/0|watched/1",
    };

    private static readonly Dashboard[] _dashboards =
    [
        .. Directory.GetFiles(Path.Combine(_folder, "grafana", "dashboards")).Select(file => new Dashboard(file)),
    ];

    [Fact]
    [Trait("speed", "long")]
    public async Task Every_query_has_data_with_each_variable_set_and_unset_after_a_preemption_and_a_kill()
    {
        SkipWhere(Prometheus.FindSkipReason() ?? Redis.FindSkipReason());
        await using var scenario = TwoUsers.CreateScenario();
        scenario.Environment["DIVCO_SERVER_METRICS"] = "true";
        var redis = await Redis.Start(scenario);
        string[] common =
        [
            "--tls",
            await scenario.Secure("submitter"),
            "--redis",
            redis.Endpoints,
            .. TwoUsers.WithoutPython,
        ];
        var north = await scenario.Server("north", options: [.. scenario.AdmitUsers(), .. common]);
        var south = await scenario.Server("south", options: ["--role", "silo", .. common]);
        using var prometheus = await Prometheus.Start(
            scenario,
            Path.Combine(_folder, "prometheus"),
            [north.Admin, south.Admin]
        );
        await WaitFor("divco_server_ready", count: 2);

        var broken = await scenario.SubmitAs("alice", "broken", setting: TwoUsers.BrokenMetric);
        await broken.WaitForEnd(State.Failed);
        await WaitFor("""divco_trial_end_seconds{divco_trial_id="broken/0"}""", count: 1);
        var watched = await scenario.SubmitAs("alice", "watched", trials: 2, workers: 2);
        await watched.WaitUntil("train", sweep => sweep.Status.Trials.Any(trial => trial.Step > 0));
        var urgent = await scenario.SubmitAs("bob", "urgent", priority: 1, steps: 5);
        var goal = (await urgent.WaitForSuccess()).Status.BestValue;
        await WaitFor("""divco_trial_end_seconds{divco_trial_id="urgent/0"}""", count: 1);
        await watched.WaitUntil("go on", sweep => sweep.Status.Trials.Any(trial => trial.Devices.Count == 2));
        await south.Kill();
        south.Begin(isAtSameAddress: true);
        await south.IsReady();
        var before = (await watched.WaitUntil("answer", _ => true)).Status.Trials.Max(trial => trial.Step);
        await watched.WaitUntil("recover", sweep => sweep.Status.Trials.Any(trial => trial.Step > before));
        await WaitFor("divco_device_lease_start_seconds", count: 2);

        var queries = await WaitForData(prometheus);
        TestContext.Current.TestOutputHelper!.WriteLine($"{queries} queries have data");
        foreach (var dashboard in _dashboards)
        {
            await CheckVariables(prometheus, dashboard);
            await CheckPanels(prometheus, dashboard);
        }

        Assert.Equal([1], await Read("cluster: Preemptions", owner: "alice"));
        Assert.Equal([0], await Read("cluster: Preemptions", owner: "bob"));
        Assert.Equal([2], await Read("cluster: Share of each owner", owner: "alice"));
        Assert.Equal([1], await Read("cluster: Waiting trials", owner: "alice"));
        Assert.Equal([goal], await Read("sweeps: Trials", owner: "bob", query: 2));

        Task WaitFor(string expression, int count) =>
            Deadline.Until(expression, async () => await prometheus.Answers(expression) == count ? "" : null);

        async Task<IEnumerable<double>> Read(string title, string owner, int query = 0)
        {
            var dashboard = _dashboards.Single(one => title.StartsWith(one.Name, StringComparison.Ordinal));
            var expression = dashboard.Panels.First(panel => panel.Title == title).Queries[query];
            var chosen = new Dictionary<string, string> { ["owner"] = owner };
            return (await prometheus.Query(dashboard.Fill(expression, chosen))).Select(series => series.Value);
        }
    }

    [Theory]
    [InlineData("check", "rules", "recording.yaml", "alerts.yaml")]
    [InlineData("check", "config", "prometheus.yaml")]
    [InlineData("test", "rules", "tests/alerts.yaml")]
    public async Task Promtool_accepts_config_and_rules_and_every_alert_fires_in_a_case(params string[] arguments)
    {
        SkipWhere(File.Exists(Promtool) ? null : $"{Promtool} is not installed (Debian: prometheus)");
        await using var scenario = new Scenario();
        var prometheus = Path.Combine(_folder, "prometheus");
        var tool = scenario.Start(
            "promtool",
            Promtool,
            [
                .. arguments.Select(argument =>
                    argument.EndsWith(".yaml", StringComparison.Ordinal) ? Path.Combine(prometheus, argument) : argument
                ),
            ]
        );
        Assert.True(await tool.WaitForExit() == 0, $"{tool}");

        var cases = File.ReadAllText(Path.Combine(prometheus, "tests", "alerts.yaml"));
        Assert.All(Alert().Matches(File.ReadAllText(Path.Combine(prometheus, "alerts.yaml"))), alert =>
            Assert.Matches($@"alertname: {alert.Groups[1].Value}\s+exp_alerts:\s+- exp_labels", cases)
        );
        Assert.All(File.ReadAllText(Path.Combine(prometheus, "alerts.yaml")).Split("- alert: ")[1..], alert =>
            Assert.Contains("runbook: ", alert, StringComparison.Ordinal)
        );
    }

    [Fact]
    public async Task A_new_trial_never_shows_the_steps_of_the_one_before_it_on_its_device()
    {
        SkipWhere(File.Exists(Promtool) ? null : $"{Promtool} is not installed (Debian: prometheus)");
        await using var scenario = new Scenario();
        var cluster = _dashboards.Single(dashboard => dashboard.Name == "cluster");
        var panel = cluster.Panels.Single(panel => panel.Title == "cluster: Running trials");
        var query = JsonSerializer.Serialize(cluster.Fill(panel.Queries[3], new Dictionary<string, string>()));

        // For five minutes, a step takes 0.25 s. Then the next trial needs 5 s.
        var file = Path.Combine(scenario.Folder, "cases.yaml");
        File.WriteAllText(
            file,
            $$"""
            tests:
              - interval: 15s
                input_series:
                  - {series: 'divco_device_lease_start_seconds{divco_device_id="d", divco_trial_id="fast/0"}', values: 1x20 stale}
                  - {series: 'divco_device_lease_start_seconds{divco_device_id="d", divco_trial_id="slow/0"}', values: _x21 300x20}
                  - {series: 'divco_training_step_duration_seconds_sum{divco_device_id="d"}', values: 0+15x41}
                  - {series: 'divco_training_step_duration_seconds_count{divco_device_id="d"}', values: 0+60x20 1203+3x20}
                promql_expr_test:
                  - {expr: {{query}}, eval_time: 5m, exp_samples: [{labels: '{divco_trial_id="fast/0"}', value: 0.25}]}
                  - {expr: {{query}}, eval_time: 5m15s, exp_samples: []}
                  - {expr: {{query}}, eval_time: 5m45s, exp_samples: [{labels: '{divco_trial_id="slow/0"}', value: 5}]}
                  - {expr: {{query}}, eval_time: 8m, exp_samples: [{labels: '{divco_trial_id="slow/0"}', value: 5}]}
            """
        );
        var tool = scenario.Start("promtool", Promtool, ["test", "rules", file]);
        Assert.True(await tool.WaitForExit() == 0, $"{tool}");
    }

    [Fact]
    public async Task The_dashboards_are_what_their_source_makes()
    {
        const string Python = "/usr/bin/python3";
        SkipWhere(File.Exists(Python) ? null : $"{Python} is not installed (Debian: python3)");
        await using var scenario = new Scenario();
        var check = scenario.Start("dashboards", Python, [Path.Combine(_folder, "dashboards.py"), "--check"]);
        Assert.True(await check.WaitForExit() == 0, $"{check}");
    }

    /// <summary>Returns all sets of variables that a viewer of a dashboard could choose.</summary>
    private static List<Dictionary<string, string>> ListChoices(Dashboard dashboard)
    {
        List<Dictionary<string, string>> sets =
        [
            [],
        ];
        foreach (var (name, _, _) in dashboard.Variables)
        {
            sets = [.. sets, .. sets.Select(set => new Dictionary<string, string>(set) { [name] = _choices[name] })];
        }

        return sets;
    }

    /// <summary>Waits until each query of each panel, and each recording rule, has had data. Returns their number.</summary>
    private static async Task<int> WaitForData(Prometheus prometheus)
    {
        var rules = Record().Matches(File.ReadAllText(Path.Combine(_folder, "prometheus", "recording.yaml")));
        var ofPanels =
            from dashboard in _dashboards
            from panel in dashboard.Panels
            from query in panel.Queries
            from chosen in ListChoices(dashboard)
            select dashboard.Fill(query, chosen);
        var missing = ofPanels.Concat(rules.Select(rule => rule.Groups[1].Value)).ToHashSet();
        var count = missing.Count;
        await Deadline.Until(
            "all panels and rules to have data",
            async () =>
            {
                foreach (var expression in missing.ToList())
                {
                    if (await prometheus.Answers(expression) > 0)
                    {
                        missing.Remove(expression);
                    }
                }

                return missing.Count == 0 ? "all" : null;
            },
            Deadline.Training,
            instead: () => $"{missing.Count} of {count} had none:\n{string.Join('\n', missing)}",
            period: TimeSpan.FromSeconds(1)
        );
        return count;
    }

    private static async Task CheckVariables(Prometheus prometheus, Dashboard dashboard)
    {
        foreach (var (name, label, series) in dashboard.Variables)
        {
            foreach (var chosen in ListChoices(dashboard))
            {
                var offered = await prometheus.ListValues(label, dashboard.Fill(series, chosen));
                Assert.Empty(_choices[name].Split('|').Except(offered));
            }

            // A choice that nothing has must leave nothing.
            var stranger = new Dictionary<string, string> { [name] = "stranger" };
            var users = dashboard.Panels.SelectMany(panel => panel.Queries).ToList();
            users = users.FindAll(query => query.Contains($"${name}", StringComparison.Ordinal));
            Assert.NotEmpty(users);
            foreach (var query in users)
            {
                Assert.Empty(await prometheus.Query(dashboard.Fill(query, stranger)));
            }
        }
    }

    /// <summary>Checks that no query has failed at any time, that legends and columns have their labels, and that tables have no others.</summary>
    private static async Task CheckPanels(Prometheus prometheus, Dashboard dashboard)
    {
        foreach (var panel in dashboard.Panels)
        {
            HashSet<string> labels = [];
            foreach (
                var query in panel.Queries.Select(query => dashboard.Fill(query, new Dictionary<string, string>()))
            )
            {
                await prometheus.EvaluateHistory(query);
                labels.UnionWith((await prometheus.Query(query)).SelectMany(series => series.Labels.Keys));
            }

            labels.Remove("namespace");
            var fits = panel.IsTable ? labels.SetEquals(panel.ShownLabels) : labels.IsSupersetOf(panel.ShownLabels);
            Assert.True(fits, $"{panel.Title} has the labels {string.Join(", ", labels)}");
        }
    }

    /// <summary>Skips the test if there is an impediment, unless CI=true.</summary>
    private static void SkipWhere(string? skipReason) =>
        Assert.SkipWhen(skipReason is not null && Environment.GetEnvironmentVariable("CI") != "true", skipReason ?? "");

    [GeneratedRegex(@"- alert: (\w+)")]
    private static partial Regex Alert();

    [GeneratedRegex(@"- record: (\S+)")]
    private static partial Regex Record();
}
