using System.Security.Cryptography;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Results;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Loops;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests;

/// <summary>A downloaded sweep whose step somebody else has packed.</summary>
public sealed class StepTrustTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly SweepFolder _sweep;
    private readonly string _step;
    private readonly string _upload;

    public StepTrustTests()
    {
        var results = new ResultsLayout(_folder.Path);
        var bundle = StepBundles.CreateUnique();
        var sha256 = Convert.ToHexStringLower(SHA256.HashData(bundle));
        _sweep = results.GetSweep("s");
        _step = UploadName.Join("train.py:Step", sha256);
        _upload = results.GetUpload($"{sha256}.bundle");
        Directory.CreateDirectory(results.Uploads);
        Directory.CreateDirectory(_sweep.Root);
        File.WriteAllBytes(_upload, bundle);
    }

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData("run")]
    [InlineData("submit")]
    [InlineData("validate")]
    [InlineData("verify")]
    public async Task No_command_runs_the_code_of_its_spec(string command)
    {
        var mark = Path.Combine(_folder.Path, "ran");
        File.WriteAllText(Path.Combine(_sweep.Root, "train.py"), $"open('{mark}', 'w')");
        File.WriteAllText(_sweep.SpecPath, WriteSweep(_step, "goal: loss_g"));
        var result = await Divco.RunAsync(command, _sweep.SpecPath);
        Assert.Equal((int)ExitCode.Usage, result.Code);
        Assert.Mentions(result.Error, "trial.module", "train.py:Step", "--trust-code");
        Assert.False(File.Exists(mark));
    }

    [Fact]
    public async Task Resuming_never_packs_a_file_even_if_its_name_was_trusted_before()
    {
        SweepTrust.Require(new() { Trial = new() { Module = "tools.py:Step" } }, _sweep, _sweep.Root, trustsCode: true);
        File.WriteAllText(_sweep.SpecPath, WriteSweep("tools.py:Step", "seed: 0"));
        var result = await Divco.RunAsync("run", _sweep.SpecPath, "--id", "s", "--results", _folder.Path);
        Assert.Mentions(result.Error, "tools.py:Step", "--trust-code");
    }

    [Fact]
    public async Task Trusted_code_does_not_run_with_the_arguments_of_a_stranger()
    {
        BundleStore.Import(_step, _sweep.Root);
        var file = Path.Combine(_folder.Path, "renamed.yaml");
        File.WriteAllText(file, WriteSweep(_step, "parameters: {arguments.target: {values: [os.system]}}"));
        Assert.Mentions((await Divco.RunAsync("run", file)).Error, "arguments.target", "--trust-code");
    }

    [Fact]
    public void A_cluster_trusts_what_it_has_admitted_but_neither_its_user_nor_another_cluster_does()
    {
        var spec = SweepFile.Parse("s.yaml", WriteSweep(_step, "parameters: {arguments.gain: {min: 1, max: 2}}")).Spec;
        var cluster = Trust.ForCluster(_sweep.Results, "ours", addsForUser: false);
        cluster.Add(CodeInput.List(spec));
        Assert.Null(cluster.FindRefusal(List(Value.ForNumber(1.5))));
        Assert.NotNull(cluster.FindRefusal(List(Value.ForString("os.system"))));
        Assert.NotNull(Trust.User.FindRefusal(List(Value.ForNumber(1.5))));
        Assert.NotNull(
            Trust.ForCluster(_sweep.Results, "theirs", addsForUser: false).FindRefusal(List(Value.ForNumber(1.5)))
        );

        IEnumerable<CodeInput> List(Value gain) =>
            CodeInput.List(
                new()
                {
                    Trial = new() { Module = _step, Arguments = { ["gain"] = gain } },
                }
            );
    }

    [Fact]
    public void A_state_is_trusted_with_the_seal_of_a_known_writer_or_by_its_content()
    {
        var cluster = Trust.ForCluster(_sweep.Results, $"{Guid.NewGuid()}", addsForUser: false);
        var own = WriteState(step: 1, cluster);
        var other = WriteState(step: 2, signer: null);
        Assert.Null(cluster.FindRefusal([own]));
        Assert.Null(Trust.User.FindRefusal([own]));

        var strangers = other with { Seal = Seal.Create($"{Guid.NewGuid()}", other.Content!) };
        CodeInput[] forged =
        [
            other,
            strangers,
            other with
            {
                Seal = own.Seal,
            },
            other with
            {
                Seal = own.Seal! with { Signature = "?" },
            },
        ];
        Assert.All(forged, state => Assert.Mentions(cluster.FindRefusal([state])!, "s/0", "step 2", "--trust-code"));

        SweepTrust.Require(new(), _sweep, _sweep.Root, trustsCode: true);
        Assert.Null(Trust.User.FindRefusal([strangers]));
        Assert.NotNull(Trust.User.FindRefusal([WriteState(step: 3, signer: null) with { Seal = strangers.Seal }]));
    }

    [Fact]
    public async Task An_argument_with_a_secret_is_an_error()
    {
        var secret = $"{Guid.NewGuid():N}";
        Environment.SetEnvironmentVariable("TRUST_TEST_TOKEN", secret);
        var result = await Divco.RunAsync(
            "validate",
            "{name: s, module: 'missing.py:Step'}",
            "--set",
            $"arguments.login={{headers: [Bearer {secret}]}}"
        );
        Assert.Equal((int)ExitCode.Usage, result.Code);
        Assert.Mentions(result.Error, "arguments.login", "TRUST_TEST_TOKEN", "os.environ");
        Assert.DoesNotContain("missing.py", result.Error, StringComparison.Ordinal);
        Assert.DoesNotContain(secret, result.Error, StringComparison.Ordinal);
    }

    [Fact]
    public void A_sweep_keeps_its_uploads_in_its_folder_until_it_is_deleted()
    {
        File.WriteAllText(_sweep.SpecPath, WriteSweep(_step, "seed: 0"));
        new UploadFolder(_folder.Path, TimeProvider.System).LinkInto(_sweep);
        File.Delete(_upload);
        BundleStore.Import(_step, _sweep.Root);
        Assert.True(File.Exists(_sweep.LocateUpload(Path.GetFileName(_upload))));

        _sweep.BeginDeletion();
        Assert.Empty(_sweep.EndDeletion());
    }

    [Fact]
    public void Trust_is_given_once_and_only_to_the_content_that_has_the_hash()
    {
        var checkpoint = _sweep.GetTrial(0).GetCheckpoint("step-000001-e1");
        Assert.Mentions(Refuse(trustsCode: false), "--trust-code");

        var bundle = File.ReadAllBytes(_upload);
        File.WriteAllBytes(_upload, StepBundles.CreateUnique());
        Assert.Mentions(Refuse(trustsCode: true), _upload, "damaged");
        Assert.Null(BundleStore.Find(_step));

        File.WriteAllBytes(_upload, bundle);
        var trusted = SweepTrust.RequireStep(new() { Module = _step }, _sweep, checkpoint, trustsCode: true);
        File.Delete(_upload);
        Assert.Equal(trusted, SweepTrust.RequireStep(new() { Module = _step }, _sweep, checkpoint, trustsCode: false));
        Assert.Equal(bundle, File.ReadAllBytes(trusted));

        string Refuse(bool trustsCode) =>
            Assert
                .Throws<CommandException>(() =>
                    SweepTrust.RequireStep(new() { Module = _step }, _sweep, checkpoint, trustsCode)
                )
                .Message;
    }

    [Fact]
    public void A_metric_of_a_loop_needs_its_direction_in_the_goal()
    {
        BundleStore.Import(_step, _sweep.Root);
        Assert.Equal("goal", SweepFile.Parse("sweep.yaml", WriteSweep(_step, "goal: late")).Errors.Single().Field);
        Assert.Empty(SweepFile.Parse("sweep.yaml", WriteSweep(_step, "goal: {late: maximize}")).Errors);
    }

    [Fact]
    public void A_step_without_data_gets_rows_from_Python_and_each_argument_counts_in_its_hash()
    {
        string[] values = ["true", "false", "1", "'1'", "''", "[1]", "[[1], a]"];
        var trials = values
            .Select(value => FieldChanges.Parse([$"arguments.a={value}"]))
            .Select(change => SweepDraft.Parse("s.yaml", WriteSweep(_step, "seed: 0")).Change(change).Resolve())
            .Select(file => SweepDefaults.Resolve(file.Resolved.Complete, []))
            .ToList();
        Assert.Equal(values.Length, trials.Select(TrialHash.Of).Distinct().Count());
        Assert.Equal(("tensors", "python"), (trials[0].Task, trials[0].Dataset.Name));
        Assert.Equal("tensors", TrainingConfig.Parse(trials[0]).Task);
    }

    /// <summary>Writes the checkpoint of a step, whose state no other has.</summary>
    private CodeInput WriteState(int step, Trust? signer)
    {
        var moments = new TensorRecord($"{Guid.NewGuid():N}", [1], new float[1]);
        var facts = new CheckpointFacts("s/0", "hash", Epoch: 1, "cpu", new Dictionary<string, double>())
        {
            Files = new Dictionary<string, ReadOnlyMemory<byte>> { ["step.json"] = "{}"u8.ToArray() },
            Trust = signer,
        };
        var written = new CheckpointFolder(_sweep.GetTrial(0).Checkpoints).Write(new(step, [], [moments]), facts);
        return PythonCheckpoint.FindState(written.Path)!;
    }

    private static string WriteSweep(string step, string field) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: s}
            spec:
              {{field}}
              trial: {module: "{{step}}"}
            """;
}
