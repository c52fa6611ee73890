using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Observability;

/// <summary>The users alice and bob of a scenario, and sweeps of tiny networks for them.</summary>
internal static class TwoUsers
{
    /// <summary>Options for a server on which trials with <see cref="BrokenMetric"/> fail.</summary>
    public static string[] WithoutPython { get; } = ["--python", "no-such-python"];

    /// <summary>A setting that only the users' own machine can serve.</summary>
    public const string BrokenMetric = "metrics: {psnr: divco.metrics:PSNR}";

    public static Scenario CreateScenario()
    {
        TestPython.Require("torch");
        var scenario = new Scenario { Environment = { ["DIVCO_PYTHON"] = TestPython.Program } };
        scenario.Write("users", $"{CreateLine("alice")}\n{CreateLine("bob")}\nuser bob max-priority=1\n");
        return scenario;
    }

    /// <summary>Returns the options for a server with the API.</summary>
    public static string[] AdmitUsers(this Scenario scenario) => ["--tokens", Path.Combine(scenario.Folder, "users")];

    /// <summary>Submits a sweep as a user. Later commands run as this user too.</summary>
    public static Task<SweepDriver> SubmitAs(
        this Scenario scenario,
        string user,
        string id,
        int trials = 1,
        int workers = 1,
        int priority = 0,
        int steps = 1_000_000,
        string setting = ""
    )
    {
        scenario.LogIn(user);
        return scenario.Submit(
            $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: {{id}} }
            spec:
              seed: 42
              method: random
              goal: {diversity: maximize}
              parameters:
                lambda_contra: {distribution: log_uniform, min: 0.1, max: 10}
              limits: {max_trials: {{trials}}, max_concurrent: {{trials}} }
              resources: {workers: {{workers}}, priority: {{priority}} }
              trial:
                dataset: {name: modes}
                model: {width: 4, latent_dim: 16, feature_dim: 16}
                batch_size: 4
                negatives: 2
                steps: {{steps}}
                shards: {data: 2}
                checkpoint: {every: 50}
                report_every: 5
                {{setting}}
            """,
            "--id",
            id
        );
    }

    public static void LogIn(this Scenario scenario, string user)
    {
        scenario.Environment["DIVCO_TOKEN"] = CreateToken(user);
        scenario.Identity = scenario.Identity is { } identity ? identity with { Token = CreateToken(user) } : null;
    }

    private static string CreateToken(string user) => AccessToken.Create([.. Enumerable.Repeat((byte)user[0], 32)]);

    private static string CreateLine(string user) =>
        AccessToken.CreateLine(user, AccessRole.Submitter, CreateToken(user));
}
