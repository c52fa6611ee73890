using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>The loops of tests/python/server_steps.py meet servers that lack something, and servers that run them as another user.</summary>
[Trait("speed", "long")]
public sealed class StepServerTests
{
    /// <summary>A server that isn't root, with the rights that docs/operations.md gives it.</summary>
    private static readonly string[] _asDaemon =
    [
        "setpriv",
        "--reuid=daemon",
        "--regid=daemon",
        "--clear-groups",
        "--inh-caps=+setuid,+setgid,+kill",
        "--ambient-caps=+setuid,+setgid,+kill",
    ];

    [Fact]
    public async Task Each_server_says_once_what_it_lacks_and_the_trial_moves_to_one_that_has_it()
    {
        await using var scenario = CreateScenario();
        var library = WriteModule(scenario, "rare_library", "1.0");
        await Serve(scenario, "a", options: ["--python", "no-such-python"]);
        await Serve(scenario, "b", WriteModule(scenario, "torch", "2.9.1"));
        await Serve(scenario, "c");
        await Serve(scenario, "d", library, rows: "missing.txt");
        var sweep = await Submit(scenario, "demanding", workers: 1);

        var failed = (await sweep.WaitForEnd(State.Failed)).Status.Trials.Single();
        Assert.Mentions(failed.Reason, "tried 4", "b: ", "PyTorch 2.9.1", "c: ", "rare_library", "d: ", "missing.txt");
        Assert.Mentions(Assert.Single(ListLacks(scenario, "a")), "no-such-python", "--python");
        Assert.All(scenario.Servers, server => Assert.Single(ListLacks(scenario, server.Name)));

        // A new run tries the servers again, so it finds what an operator has added meanwhile.
        await scenario.Servers[2].Stop();
        scenario.Write("missing.txt", "1");
        await sweep.Resume();
        var trained = (await sweep.WaitForSuccess()).Status.Trials.Single();

        // The pool promises no order of servers, so the trial names those that it has tried again.
        foreach (var (server, lack) in new[] { ("a", "no-such-python"), ("b", "2.9.1") })
        {
            if (ListLacks(scenario, server).Count() == 2)
            {
                Assert.Mentions(trained.Warning, $"server {server}", lack);
            }
        }
    }

    [Fact]
    public async Task Only_workers_with_equal_versions_train_together()
    {
        await using var scenario = CreateScenario();
        await Serve(scenario, "a", WriteModule(scenario, "rare_library", "1.0"));
        await Serve(scenario, "b", WriteModule(scenario, "rare_library", "2.0"));
        await Serve(scenario, "c", WriteModule(scenario, "rare_library", "2.0"));
        var sweep = await Submit(scenario, "demanding", workers: 2);
        var trained = (await sweep.WaitForSuccess()).Status.Trials.Single();
        Assert.Mentions(trained.Warning, "server a", "rare_library 1.0", "rare_library 2.0");
        Assert.False(trained.Inexact);
    }

    [Fact]
    public async Task Workers_that_differ_in_any_other_library_train_together_as_inexact()
    {
        await using var scenario = CreateScenario();
        await Serve(scenario, "a", WriteModule(scenario, "rare_library", "1.0"));
        await Serve(scenario, "b", WriteModule(scenario, "rare_library", "2.0"));
        var sweep = await Submit(scenario, "importing", workers: 2);
        var trained = (await sweep.WaitForSuccess()).Status.Trials.Single();
        Assert.True(trained.Inexact);
        Assert.Mentions(trained.Warning, "rare_library", "1.0", "2.0");
    }

    /// <summary>Without the other user, the same attempts succeed. That shows that they are real.</summary>
    [Theory]
    [InlineData("root", null)]
    [InlineData("root", "nobody")]
    [InlineData("daemon", "nobody")]
    [Trait("processes", "own")]
    public async Task A_hostile_step_of_another_user_gets_nothing_and_ends_with_its_server(string owner, string? user)
    {
        await using var scenario = await CreateOpenScenario();
        var tls = await scenario.Secure("submitter");
        File.SetUnixFileMode(scenario.TokenFile(), UnixFileMode.UserRead);
        scenario.Environment["XDG_DATA_HOME"] = Path.Combine(scenario.Folder, "home");
        scenario.Environment["MLFLOW_TRACKING_TOKEN"] = "secret-of-the-server";
        Assert.Equal(0, await scenario.Start("chown", "chown", ["-R", owner, scenario.Folder]).WaitForExit());
        scenario.ServerLauncher = owner == "root" ? [] : _asDaemon;
        string[] asUser = user is null ? [] : ["--python-user", user];
        var server = await Serve(
            scenario,
            "only",
            options: ["--tls", tls, "--tokens", scenario.TokenFile(), .. asUser]
        );

        await Submit(scenario, "hostile", workers: 1, loaders: 1, $"arguments: {{folder: {scenario.Folder}}}");
        var log = Path.Combine(scenario.Results, "s/trials/0/logs/only.jsonl");
        string ReadLog() => File.Exists(log) ? File.ReadAllText(log) : "";
        await Deadline.Until(
            "the attempts of the step",
            () => ReadLog().Contains("succeeded: (", StringComparison.Ordinal),
            instead: ReadLog
        );
        const string All = "silo_key api_key tokens owner_key environment memory open_files results signal root";
        Assert.Contains($"succeeded: ({(user is null ? All : "")})", ReadLog(), StringComparison.Ordinal);

        await Deadline.Until("a loader", () => ListChildren(scenario).Count > 1);
        await server.Kill();
        await Deadline.Until("the child and its loader to end", () => ListChildren(scenario).Count == 0);
    }

    [Fact]
    public async Task A_server_refuses_to_start_if_the_other_user_could_take_it_over()
    {
        await using var scenario = await CreateOpenScenario();
        var tls = await scenario.Secure("submitter");
        File.SetUnixFileMode(Path.Combine(tls, "api.key"), UnixFileMode.UserRead | UnixFileMode.OtherRead);
        Assert.Equal(0, await scenario.Start("chmod", "chmod", ["o+rx", tls]).WaitForExit());
        Assert.Equal(0, await scenario.Start("mkdir", "mkdir", ["-m", "777", scenario.Results]).WaitForExit());
        string[] serve = [.. Installation.Serve, "--devices=cpu:0", "--tls", tls, "--insecure", "--python-user"];

        var leaky = await scenario.Run([.. serve, "nobody"]);
        leaky.MustEndWith(2);
        Assert.Mentions(leaky.Errors, "read", "api.key", "chmod", "change", scenario.Results, "--insecure");
        Assert.Mentions((await scenario.Run([.. serve, "root"])).Errors, "--python-user root", "neither root");
        Assert.Mentions((await scenario.Run([.. serve, "no-such-user"])).Errors, "no-such-user", "useradd");
    }

    private static Scenario CreateScenario()
    {
        TestPython.Require("torch");
        var scenario = new Scenario { Environment = { ["DIVCO_PYTHON"] = TestPython.Program } };
        scenario.Write("rows.txt", "1");
        return scenario;
    }

    /// <summary>Creates a scenario whose folder all users can enter, so that only the rights of each file protect it.</summary>
    private static async Task<Scenario> CreateOpenScenario()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "a process of another user needs root");
        var scenario = CreateScenario();
        Assert.Equal(0, await scenario.Start("chmod", "chmod", ["755", scenario.Folder]).WaitForExit());
        string[] check = ["--reuid=nobody", "test", "-x", Installation.Divco, "-a", "-x", TestPython.Program];
        if (await scenario.Start("setpriv", "setpriv", check).WaitForExit() != 0)
        {
            await scenario.DisposeAsync();
            Assert.Skip($"other users can't run {Installation.Divco} or {TestPython.Program}");
        }

        return scenario;
    }

    /// <summary>Returns a folder for PYTHONPATH that has a library with this version.</summary>
    private static string WriteModule(Scenario scenario, string name, string version)
    {
        var folder = Directory
            .CreateDirectory(Path.Combine(scenario.Folder, $"{name}-{version}/site-packages"))
            .FullName;
        File.WriteAllText(Path.Combine(folder, $"{name}.py"), $"__version__ = '{version}'\nclass Part: pass\n");
        return folder;
    }

    private static async Task<Server> Serve(
        Scenario scenario,
        string name,
        string modules = "",
        string rows = "rows.txt",
        params string[] options
    )
    {
        scenario.Environment["PYTHONPATH"] = modules;
        scenario.Environment["LIBRARY"] = "rare_library";
        scenario.Environment["ROWS_FILE"] = Path.Combine(scenario.Folder, rows);
        var server = await scenario.Server(name, options: ["--allow-code", "--python-only", .. options]);

        // Submitting creates the step too, and reads its rows.
        scenario.Environment.Remove("PYTHONPATH");
        scenario.Environment.Remove("LIBRARY");
        scenario.Environment["ROWS_FILE"] = Path.Combine(scenario.Folder, "rows.txt");
        return server;
    }

    private static Task<SweepDriver> Submit(
        Scenario scenario,
        string step,
        int workers,
        int loaders = 0,
        string more = ""
    ) =>
        scenario.Submit(
            $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: own}
            spec:
              resources: {workers: {{workers}}, dataloader_workers: {{loaders}}}
              trial:
                module: {{Installation.Repository}}/tests/python/server_steps.py:{{step}}
                batch_size: 2
                shards: {data: 2}
                steps: 2
                {{more}}
            """,
            "--id",
            "s"
        );

    private static IEnumerable<string> ListLacks(Scenario scenario, string server) =>
        scenario
            .ErrorLines(server)
            .Where(line => line.Contains($"{server}/cpu0 can't train it", StringComparison.Ordinal));

    private static IReadOnlyList<int> ListChildren(Scenario scenario) =>
        [.. scenario.Processes.Named("divco-child"), .. scenario.Processes.Named("pt_data_worker")];
}
