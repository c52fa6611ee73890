using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Cli.Tests.Spec;
using DivCo.Tasks.Pictures;
using Google.Protobuf;
using SkiaSharp;

namespace DivCo.Cli.Tests;

public sealed class CommandTests : IAsyncLifetime
{
    private const string Checkpoint = "trials/0/checkpoints/step-000100-e1";

    private readonly TemporaryFolder _folder = new();
    private readonly FakeTransferService _transfers = new();
    private FakeCluster _cluster = null!;

    private string Valid => Path.Combine(_folder, "valid.yaml");

    public async ValueTask InitializeAsync()
    {
        File.WriteAllText(Valid, SweepFileTests.Valid);
        _cluster = await FakeCluster.Start(FakeSweep.Demo(), _transfers);
        _cluster.Devices.Add(
            new()
            {
                Id = "silo-0/cpu0",
                Silo = "silo-0",
                HardwareClass = "cpu avx2",
                TrialId = "demo/0",
            }
        );
        _cluster.Devices.Add(new() { Id = "silo-0/cpu1" });
        _cluster.Queue.Add(new() { TrialId = "wide/0", Reason = "waiting for 4 devices" });
        _cluster.RecentUse.Add(
            new()
            {
                Owner = "bob",
                Group = "h100",
                Devices = 5.24,
            }
        );
        _cluster.RecentUse.Add(
            new()
            {
                Owner = "ann",
                Group = "h100",
                Devices = 0.4,
            }
        );
        _cluster.Servers.Add(
            new()
            {
                Name = "silo-0",
                Build = "1.2.3+abc",
                Devices = 2,
            }
        );
        _cluster.Servers.Add(new() { Name = "gate", Build = "1.2.3+def" });
        _cluster.Warnings.Add("the certificate silo.crt expires in 12 days, on 2027-01-02; replace it before then");
    }

    public async ValueTask DisposeAsync()
    {
        await _cluster.DisposeAsync();
        _folder.Dispose();
    }

    [Theory]
    [InlineData(new[] { "get", "demo" }, "demo running: 1 of 1 trials running")]
    [InlineData(new[] { "get", "demo/0" }, "download demo")]
    [InlineData(new[] { "list" }, "2026-11-23 12:00:00Z")]
    [InlineData(new[] { "stop", "demo" }, "demo stopped: the sweep Stopped")]
    [InlineData(new[] { "resume", "demo/0" }, "demo queued")]
    [InlineData(new[] { "devices" }, "silo-0/cpu1")]
    [InlineData(new[] { "devices" }, "waiting for 4 devices")]
    [InlineData(new[] { "devices" }, "ann 0.40, bob 5.24")]
    [InlineData(new[] { "why", "demo" }, "  training        45:00   75%  trained new steps")]
    [InlineData(new[] { "get", "demo" }, "time: queued 15:00, training 45:00, 1.50 device-hours")]
    [InlineData(new[] { "get", "demo/0" }, "time: unknown")]
    [InlineData(new[] { "list" }, "vision")]
    [InlineData(new[] { "devices" }, "warning: the certificate silo.crt expires in 12 days")]
    [InlineData(new[] { "logs", "demo/0" }, "2026-11-23T12:00:00.000Z silo-0 information: line 0 trace=4bf9")]
    [InlineData(new[] { "logs", "demo/0", "-f" }, "2026-11-23T12:00:01.000Z silo-0 information: line 1 trace=4bf9")]
    [InlineData(new[] { "checkpoints", "demo/0" }, "step-000100-e1")]
    public async Task Commands_answer_in_text(string[] args, string part)
    {
        var call = await CallAsync(args);
        Assert.Equal((0, ""), (call.Code, call.Error));
        Assert.Contains(part, call.Out);
    }

    [Fact]
    public async Task A_list_needs_no_call_for_each_namesake()
    {
        // The cluster would answer each such call with an error, because it only lists these sweeps.
        var demo = FakeSweep.Demo();
        _cluster.Listed = [.. Enumerable.Range(0, 3).Select(number => new Sweep(demo) { Id = $"demo-{number}" })];
        var call = await CallAsync(["list"]);
        Assert.Equal((0, ""), (call.Code, call.Error));
        Assert.Mentions(call.Out, "(oldest)", "demo-1", "unknown");
    }

    [Theory]
    [InlineData(0.18, "divco", "lambda_contra above 0.3")]
    [InlineData(0.18, "mode_seeking", "lambda_ms")]
    [InlineData(0.18, "none", "diversity_loss: divco")]
    [InlineData(0.7, "divco", null)]
    [InlineData(0.18, "divco", null, 8)]
    public async Task The_table_names_a_dial_if_the_best_trial_hardly_varies(
        double ratio,
        string objective,
        string? dial,
        int steps = 500
    )
    {
        _cluster.Change(sweep =>
        {
            var best = sweep.Status.Trials[0];
            sweep.Spec = new()
            {
                Trial = new() { Task = "paired", DiversityLoss = objective },
            };
            sweep.Status.Best = best.Id;
            best.State = State.Succeeded;
            best.Step = steps;
            best.Parameters.Clear();
            best.Metrics["spread_ratio"] = ratio;
            best.Metrics["sample_variance"] = 0.01;
            return sweep;
        });
        var call = await CallAsync(["get", "demo"]);
        if (dial is null)
        {
            Assert.DoesNotContain("variety", call.Out, StringComparison.Ordinal);
        }
        else
        {
            Assert.Mentions(call.Out, ["0.18", "variety", .. dial.Split(' ')]);
        }
    }

    [Fact]
    public async Task Compare_puts_pictures_side_by_side_and_refuses_damaged_ones()
    {
        using var folder = new TemporaryFolder();
        string[] command = ["compare", "demo/0", "demo/0", "--to", Path.Combine(folder.Path, "both.png")];
        Assert.Equal(1, (await CallAsync(command)).Code);

        var colours = new Queue<float[]>([
            [1, -1, -1],
            [1],
        ]);
        _cluster.Picture = _ =>
        {
            var colour = colours.Dequeue();
            return new() { Data = ByteString.CopyFrom(SampleGrid.EncodePng(colour, 1, 1, colour.Length, size: 1)) };
        };
        Assert.Equal(0, (await CallAsync(command)).Code);
        using var sheet = SKBitmap.Decode(command[^1]);
        Assert.Equal(SKColors.Red, sheet.GetPixel(50, sheet.Height - 50));
        Assert.Equal(SKColors.White, sheet.GetPixel((sheet.Width / 2) + 50, sheet.Height - 50));
    }

    [Fact]
    public async Task A_table_of_image_distances_has_no_negative_zero()
    {
        _cluster.Change(sweep =>
        {
            sweep.Status.Trials[0].Value = -0.001;
            sweep.Status.Trials[0].Metrics["image_distance"] = -0.001;
            return sweep;
        });
        var call = await CallAsync(["get", "demo"]);
        Assert.Contains(" 0.00 ", call.Out, StringComparison.Ordinal);
        Assert.DoesNotContain("-0.00", call.Out, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("get", "demo")]
    [InlineData("get", "demo/0")]
    [InlineData("list")]
    [InlineData("why", "demo")]
    [InlineData("stop", "demo")]
    [InlineData("resume", "demo")]
    [InlineData("devices")]
    [InlineData("logs", "demo/0")]
    [InlineData("checkpoints", "demo/0")]
    public async Task Commands_answer_with_one_line_of_json(params string[] args)
    {
        var call = await CallAsync([.. args, "--output", "json"]);
        Assert.Equal(0, call.Code);
        Assert.Equal(call.LastLine, call.Out.TrimEnd('\n'));
        using var json = JsonDocument.Parse(call.Out);
        Assert.Equal(JsonValueKind.Object, json.RootElement.ValueKind);
    }

    [Fact]
    public async Task Get_prints_a_sweep_and_a_trial_as_they_are_in_sweep_json()
    {
        var file = JsonNode.Parse(Formats.ResultsJson.Write(_cluster.Sweep))!;
        var sweep = JsonNode.Parse((await CallAsync(["get", "demo", "-o", "json"])).Out);
        var trial = JsonNode.Parse((await CallAsync(["get", "demo/0", "-o", "json"])).Out);
        Assert.True(JsonNode.DeepEquals(file, sweep), $"{sweep}");
        Assert.True(JsonNode.DeepEquals(file["status"]!["trials"]![0], trial), $"{trial}");
    }

    [Theory]
    [InlineData(0, "submit", "VALID")]
    [InlineData(2, "submit", "VALID", "--id", "taken")]
    [InlineData(2, "submit", "VALID", "--id", "refused")]
    [InlineData(2, "submit", "VALID", "--id", "Not_an_id")]
    [InlineData(3, "submit", "nowhere.yaml")]
    [InlineData(2, "submit", "VALID", "--set", "resources.workers=5")]
    [InlineData(2, "submit", "VALID", "--set", "resources.workers=0")]
    [InlineData(2, "submit")]
    [InlineData(2, "sumbit", "VALID")]
    [InlineData(2)]
    [InlineData(2, "get", "Demo")]
    [InlineData(2, "get", "demo", "--frobnicate")]
    [InlineData(2, "checkpoints", "demo")]
    [InlineData(2, "devices", "--server", "nonsense")]
    [InlineData(2, "devices", "--output", "xml")]
    [InlineData(2, "list", "--state", "busy")]
    [InlineData(2, "run", "VALID", "--devices", "tpu")]
    [InlineData(2, "run", "VALID", "--devices", "2")]
    [InlineData(2, "run", "VALID", "--devices", "cpu:1")]
    [InlineData(2, "run", "VALID", "--processes", "many")]
    [InlineData(3, "get", "other")]
    [InlineData(3, "get", "demo/7")]
    [InlineData(3, "watch", "other")]
    [InlineData(3, "stop", "other")]
    [InlineData(3, "checkpoints", "other/0")]
    [InlineData(3, "download", "demo/0@1")]
    [InlineData(2, "download", "demo/0@100", "--picture")]
    [InlineData(2, "download", "Demo")]
    [InlineData(5, "devices", "--server", "http://127.0.0.1:9")]
    [InlineData(0, "validate", "VALID")]
    public async Task Exit_codes_say_how_it_ended(int code, params string[] args)
    {
        var call = await CallAsync([.. args.Select(arg => arg == "VALID" ? Valid : arg)]);
        Assert.Equal(code, call.Code);
        Assert.Equal(code == 0, call.Error.Length == 0);
    }

    [Fact]
    public async Task Violations_found_by_the_server_are_shown()
    {
        var call = await CallAsync(["submit", Valid, "--id", "refused"]);
        Assert.Mentions(call.Error, "divco: trial.tau: 0");
    }

    [Fact]
    public async Task A_sweep_has_its_id_before_it_is_submitted_so_that_a_call_without_an_answer_can_be_repeated()
    {
        Assert.Equal(0, (await CallAsync(["submit", Valid])).Code);
        Assert.Matches(@"\Asubmit fashion-tau-[a-f0-9]{12}\z", Assert.Single(_cluster.Calls));
        var away = await CallAsync(["submit", Valid, "--set", "name=lost"]);
        Assert.Equal(5, away.Code);
        Assert.Matches(@"submit it again with --id lost-[a-f0-9]{12},", away.Error);
    }

    [Fact]
    public async Task Validate_shows_all_errors_with_line_and_column()
    {
        var bad = Path.Combine(_folder, "bad.yaml");
        File.WriteAllText(bad, SweepFileTests.Valid.Replace("seed: 42", "sed: 42").Replace("data: 4", "data: 3"));

        var text = await CallAsync(["validate", bad]);
        Assert.Equal(2, text.Code);
        Assert.Collection(
            text.Error.TrimEnd('\n').Split('\n'),
            line => Assert.Mentions(line, $"{bad}:5:3: error: sed:", "seed"),
            line =>
                Assert.Mentions(
                    line,
                    $"{bad}:22:20: error: trial.shards.data:",
                    "3",
                    "batch_size",
                    "64",
                    "1, 2, 4, 8, 16, 32, 64"
                )
        );

        var json = await CallAsync(["validate", bad, "-o", "json"]);
        Assert.Equal(2, json.Code);
        var errors = JsonElement.Parse(json.Out).GetProperty("errors");
        Assert.Equal(
            (2, 22, 20),
            (
                errors.GetArrayLength(),
                errors[1].GetProperty("line").GetInt32(),
                errors[1].GetProperty("column").GetInt32()
            )
        );
    }

    [Fact]
    public async Task Watch_follows_to_the_end_through_a_broken_stream()
    {
        _cluster.BreakWatches = 2;
        _cluster.Next = sweep =>
            sweep.Status.Trials[0].Step switch
            {
                100 => FakeSweep.With(sweep, State.Running, 150),
                150 => FakeSweep.With(sweep, State.Succeeded, 200),
                _ => null,
            };
        var call = await CallAsync(["watch", "demo"]);

        Assert.Equal(0, call.Code);
        Assert.Contains("demo/0 step 100/200 loss_d 1.25", call.Out);
        Assert.Mentions(call.Out, "eta 0:50", "step 200/200");
        Assert.Mentions(call.Out, "step-000100-e1", "download demo");
        Assert.DoesNotContain("/results/demo", call.Out);
        Assert.EndsWith("demo succeeded: the sweep Succeeded\n", call.Out);
        Assert.Equal(["watch after 0", "watch after 0", "watch after 0"], _cluster.Calls);
    }

    [Fact]
    public async Task Watch_of_a_failed_sweep_ends_with_1_and_json_is_a_line_for_each_revision()
    {
        _cluster.Next = sweep => FakeSweep.With(sweep, State.Failed, 150);
        var call = await CallAsync(["watch", "demo", "--output", "json"]);

        Assert.Equal(1, call.Code);
        Assert.Equal(
            ["STATE_RUNNING", "STATE_FAILED"],
            call.Out.TrimEnd('\n')
                .Split('\n')
                .Select(line => JsonElement.Parse(line).GetProperty("status").GetProperty("state").GetString())
        );
    }

    [Fact]
    public async Task Extend_prints_the_new_limits()
    {
        _cluster.Revise("demo", sweep =>
        {
            sweep.Spec.Limits = new() { MaxTrials = 12 };
            sweep.Spec.Resources = new();
        });
        var call = await CallAsync([
            "extend",
            "demo",
            "--trials",
            "50",
            "--set",
            "limits.max_hours=8.5",
            "--set",
            "resources.priority=3",
        ]);
        Assert.Equal((0, "limits: {max_trials: 62, max_hours: 8.5}; priority: 3"), (call.Code, call.LastLine));
    }

    [Fact]
    public async Task Extend_names_all_fields_that_it_cannot_set()
    {
        string[] changes = ["tau=9", "limits.max_hour=1", "limits.max_hours=long", "resources.workers=2"];
        var call = await CallAsync(["extend", "demo", .. changes.SelectMany(change => new[] { "--set", change })]);
        Assert.Equal(2, call.Code);
        Assert.Mentions(call.Error, "tau=9", "sweep file", "max_hour=1", "max_hours", "'long'", "resources.workers=2");
    }

    [Theory]
    [InlineData("run x.yaml --workers 2", "--set resources.workers=2")]
    [InlineData("extend demo --priority 1", "--set resources.priority=1")]
    [InlineData("extend demo --max-hours 8", "--set limits.max_hours=8")]
    public async Task An_option_that_is_a_field_names_its_assignment(string line, string advice) =>
        Assert.Mentions((await CallAsync(line.Split(' '))).Error, advice);

    [Fact]
    public async Task A_new_sweep_mentions_that_its_source_has_no_clear_lead()
    {
        _cluster.Change(sweep =>
        {
            sweep.Spec.Goal.Clear();
            sweep.Spec.Goal.Add(new Metric { Name = "diversity" });
            sweep.Status.SeedTest = new() { PValue = 0.5 };
            sweep.Status.Verdict = "within the noise";
            return sweep;
        });
        File.AppendAllText(Valid, "\n    start_from: demo@best");
        var call = await CallAsync(["submit", Valid, "--id", "child"]);
        Assert.Equal(0, call.Code);
        Assert.Mentions(call.Error, "step 100", "demo/0", "within the noise");
    }

    [Fact]
    public async Task Sweeps_that_have_ended_cannot_be_stopped_or_resumed()
    {
        _cluster.Change(sweep => FakeSweep.With(sweep, State.Succeeded, 200));
        Assert.Mentions((await CallAsync(["resume", "demo"])).Out, "demo", "succeeded", "nothing");
        Assert.Mentions((await CallAsync(["stop", "demo/0"])).Out, "demo/0", "nothing");
        Assert.Equal(["stop demo/0"], _cluster.Calls); // an operator's stop also binds the owner of an ended sweep
        _cluster.Change(sweep => FakeSweep.With(sweep, State.Stopped, 150));
        Assert.Mentions((await CallAsync(["stop", "demo"])).Out, "demo", "nothing");
        await CallAsync(["resume", "demo"]);
        Assert.Equal(["stop demo/0", "stop demo", "resume demo"], _cluster.Calls);
    }

    [Theory]
    [InlineData("submit", "trial.tua: unknown key")]
    [InlineData("run", "trial.tua: unknown key")]
    [InlineData("get", "not a valid id; expected <sweep>")]
    public async Task Where_JSON_was_asked_for_errors_are_JSON(string command, string message)
    {
        var file = Path.Combine(_folder, "bad.yaml");
        await File.WriteAllTextAsync(
            file,
            "apiVersion: divco/v1\nkind: Sweep\nmetadata: {name: t}\nspec: {trial: {tua: 1}}\n",
            TestContext.Current.CancellationToken
        );
        var error = JsonNode.Parse((await Divco.RunAsync(command, file, "--output", "json")).LastLine)!["error"]!;
        Assert.Equal((2, "usage"), ((int)error["code"]!, (string?)error["kind"]));
        Assert.Contains(message, (string?)error["messages"]![0], StringComparison.Ordinal);
    }

    [Fact]
    public async Task Ctrl_C_in_watch_only_detaches()
    {
        using var cancel = new CancellationTokenSource();
        _cluster.Next = sweep =>
        {
            _ = cancel.CancelAsync(); // cancel asynchronously, because this is the server's thread
            return null;
        };
        var call = await Divco.RunAsync(cancel.Token, "watch", "demo", "--server", $"{_cluster.Address}");

        Assert.Equal(130, call.Code);
        Assert.DoesNotContain("stop demo", _cluster.Calls);
        Assert.Mentions(call.Error, "demo continues", "'divco watch demo'");
    }

    [Fact]
    public async Task A_checkpoint_is_downloaded_whole_and_verified()
    {
        byte[] weights = [.. Enumerable.Range(0, 2500).Select(i => (byte)i)];
        _transfers.AddFile($"demo/{Checkpoint}/weights.safetensors", weights);
        _transfers.AddFile($"demo/{Checkpoint}/manifest.json", [1, 2, 3]);
        var call = await CallAsync(["download", "demo/0", "--to", _folder]);
        Assert.Equal(0, call.Code);
        Assert.Equal([$"download demo {Checkpoint}"], _transfers.Calls);
        Assert.Empty(_cluster.Calls);
        Assert.Equal(weights, File.ReadAllBytes(Path.Combine(_folder, "step-000100-e1", "weights.safetensors")));
        Assert.Equal([1, 2, 3], File.ReadAllBytes(Path.Combine(_folder, "step-000100-e1", "manifest.json")));
        Assert.Equal(1, (await CallAsync(["download", "demo@100", "--to", _folder])).Code); // the files already exist
    }

    [Theory]
    [InlineData(false, 0)]
    [InlineData(true, 1)]
    public async Task A_download_names_what_it_lacks_and_keeps_the_rest(bool isLost, int code)
    {
        _transfers.AddFile("demo/spec.yaml", [1]);
        _transfers.Files.Add(
            (
                new FileChunk
                {
                    File = $"demo/{Checkpoint}",
                    LeftOut = "is gone",
                    Lost = isLost,
                },
                []
            )
        );
        var call = await CallAsync(["download", "demo", "--to", _folder]);
        Assert.Equal(code, call.Code);
        Assert.Mentions(call.Error, Checkpoint, "is gone");
        Assert.True(File.Exists(Path.Combine(_folder, "demo", "spec.yaml")));
    }

    [Fact]
    public async Task A_download_replaces_a_damaged_upload_but_only_with_the_content_of_its_name()
    {
        var name = $".uploads/{Convert.ToHexStringLower(System.Security.Cryptography.SHA256.HashData([1]))}.bundle";
        Directory.CreateDirectory(Path.Combine(_folder, ".uploads"));
        File.WriteAllBytes(Path.Combine(_folder, name), [0]);
        _transfers.AddFile("demo/spec.yaml", [1]);
        _transfers.AddFile(name, [2]);
        Assert.Equal(1, (await CallAsync(["download", "demo", "--to", _folder])).Code);

        _transfers.Files.RemoveAt(1);
        _transfers.AddFile(name, [1]);
        Assert.Equal(0, (await CallAsync(["download", "demo", "--to", _folder])).Code);
        Assert.Equal([1], File.ReadAllBytes(Path.Combine(_folder, name)));
    }

    [Fact]
    public async Task A_picture_stays_in_the_named_folder_and_replaces_nothing()
    {
        _cluster.Picture = _ => new() { File = "../step-000100.png", Data = ByteString.CopyFrom(1, 2, 3) };
        string[] download = ["download", "demo/0", "--picture", "--to", _folder, "-o", "json"];
        var path = (string)JsonNode.Parse((await CallAsync(download)).LastLine)!["path"]!;
        Assert.Equal(Path.Combine(_folder, "step-000100.png"), path);
        Assert.Equal([1, 2, 3], File.ReadAllBytes(path));
        Assert.Equal(1, (await CallAsync(download)).Code);
    }

    [Theory]
    [InlineData("../evil", null)]
    [InlineData("demo/spec.yaml", null)]
    [InlineData($"demo/{Checkpoint}/../../../../../evil", null)]
    [InlineData($"demo/{Checkpoint}/weights.safetensors", "00")]
    public async Task A_bad_download_gives_no_checkpoint(string name, string? sha256)
    {
        _transfers.AddFile(name, [1, 2, 3], sha256);
        var target = Path.Combine(_folder, "downloads");
        var call = await CallAsync(["download", "demo/0", "--to", target]);
        Assert.Equal(1, call.Code);
        Assert.Mentions(call.Error, name);
        Assert.StartsWith(".download-", Path.GetFileName(Assert.Single(Directory.GetFileSystemEntries(target))));
    }

    private Task<Divco> CallAsync(string[] args) =>
        Divco.RunAsync(
            args.Contains("--server") || args is [] or ["validate", ..]
                ? args
                : [.. args, "--server", $"{_cluster.Address}"]
        );
}
