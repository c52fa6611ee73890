using System.Numerics;
using CsCheck;
using DivCo.Api.V1;
using DivCo.Cli.Spec;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests.Spec;

public sealed class ArgumentTests
{
    private static readonly Gen<Value> _strings = Gen.OneOf(
            Gen.OneOf("", "null", "None", "NaN", "inf", "2.0", "007", "no", "<<", "a.b", "value", "😀"),
            Gen.String[Gen.Char['\0', '\u00ff'], 0, 6]
        )
        .Select(Value.ForString);

    private static readonly Gen<Value> _integers = Gen.Select(Gen.Int[-3, 3], Gen.Int[0, 80], (factor, power) =>
        ArgumentValue.ForInteger(factor * BigInteger.Pow(2, power))
    );

    private static readonly Gen<Value> _scalars = Gen.OneOf(
        _strings,
        _integers,
        Gen.OneOf(Value.ForNull(), Value.ForBool(true), Value.ForBool(false)),
        Gen.OneOf(Gen.Double, Gen.OneOf(-0.0, 2, 1e15, double.NegativeInfinity, double.NaN))
            .Select(ArgumentValue.ForFloat)
    );

    [Fact]
    public void Any_argument_survives_the_command_line_the_sweep_file_the_wire_and_the_results() =>
        Generate(depth: 3).Where(ArgumentValue.IsValid).Sample(AssertRoundTrip, iter: 200, threads: 1);

    [Fact]
    public void The_deepest_argument_survives_and_a_deeper_one_is_refused()
    {
        var deepest = Enumerable
            .Range(0, ArgumentValue.MaxDepth)
            .Aggregate(ArgumentValue.ForFloat(2), (inner, _) =>
                ArgumentValue.ForDictionary([(Value.ForString("a"), inner)])
            );
        AssertRoundTrip(deepest);
        var error = Assert.Single(Create($"arguments.a=[{ArgumentValue.Format(deepest)}]").Resolve().Errors);
        Assert.Mentions(error.Description, $"{ArgumentValue.MaxDepth}");
    }

    [Fact]
    public void Similar_values_have_different_hashes_and_look_different()
    {
        const string Similar =
            "[null, 'null', '', 0, 0.0, -0.0, false, '0', 1, !!float 1, true, .inf, -.inf, 9007199254740992, 9007199254740993, "
            + "[], '[]', !tuple [], {}, [null], [''], {a: 1, b: 1}, {b: 1, a: 1}, {1: a}, {'1': a}]";
        var spec = Read(Create($"parameters.arguments.a={Similar}"));
        var values = spec.Parameters["arguments.a"].Values;
        Assert.Distinct(values.Select(value => TrialHash.Of(SweepDefaults.Resolve(spec, [new("arguments.a", value)]))));
        Assert.Distinct(values.Select(ArgumentValue.Show));
    }

    [Fact]
    public void A_change_replaces_a_whole_argument_and_keeps_the_others()
    {
        var draft = Create("arguments={config: {a: 1, b: 2}, config.b: 5, norm: batch, width: 3}");
        var spec = Read(draft.Change(FieldChanges.Parse(["arguments.config={b: null}", "arguments.norm=null"])));
        var arguments = spec.Trial.Arguments.Select(one => $"{one.Key}={ArgumentValue.Format(one.Value)}");
        Assert.Equal(["config={b: null}", "norm=null", "width=3"], arguments);
    }

    [Fact]
    public void All_words_that_others_read_differently_are_refused_by_their_paths()
    {
        var file = Create(
                "arguments={a: {b: [None, 'None', 0x10]}, c: no}",
                "arguments.d=(1, 2)",
                "parameters.arguments.e=[1, inf]"
            )
            .Resolve();
        Assert.Equal(
            [
                "trial.arguments.a.b[0]",
                "trial.arguments.a.b[2]",
                "trial.arguments.c",
                "trial.arguments.d",
                "parameters.arguments.e.values[1]",
            ],
            file.Errors.Select(error => error.Field)
        );
    }

    [Theory]
    [InlineData("""{"a": 1}""")]
    [InlineData("""{"float": "2"}""")]
    [InlineData("""{"int": "1\nsteps: 5"}""")]
    [InlineData("""{"tuple": 1}""")]
    [InlineData("""{"dict": [[1]]}""")]
    [InlineData("""{"dict": [[true, 1]]}""")]
    [InlineData("""{"dict": [["a", 1], ["a", 2]]}""")]
    [InlineData("1e300")]
    public void A_client_can_send_no_other_form(string json)
    {
        var spec = Read(Create());
        spec.Trial.Arguments["a"] = Value.Parser.ParseJson(json);
        Assert.Equal("trial.arguments.a", Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(spec))).Field);
    }

    [Theory]
    [InlineData("uniform", "1.0")]
    [InlineData("int_uniform", "1")]
    public void The_distribution_decides_between_int_and_float(string distribution, string lowest)
    {
        var spec = Read(Create($"parameters.arguments.a={{distribution: {distribution}, min: 1, max: 2, step: 1}}"));
        var dimension = new SearchSpace(spec.Parameters).Dimensions[0];
        Assert.Equal(lowest, ArgumentValue.Format(dimension.ValueAt(0)));
        Assert.Equal(0.25, dimension.CoordinateOf(dimension.ValueAt(0)));
        Assert.Equal(dimension.ValueAt(0), CheckedTrials.Select(ResolvedSpec.Of(spec)).First().Arguments["a"]);
    }

    private static Gen<Value> Generate(int depth)
    {
        if (depth == 0)
        {
            return _scalars;
        }

        var inner = Generate(depth - 1);
        return Gen.OneOf(
            _scalars,
            inner.Array[0, 3].Select(items => Value.ForList(items)),
            inner.Array[0, 3].Select(items => ArgumentValue.ForTuple(items)),
            Gen.Select(Gen.OneOf(_strings, _integers), inner)
                .Array[0, 3]
                .Select(entries => ArgumentValue.ForDictionary(entries))
        );
    }

    [Theory]
    [InlineData("arguments.lr", "lr")]
    [InlineData("arguments.seed", "arguments.seed")]
    [InlineData("arguments.threads", "arguments.threads")]
    [InlineData("threads", "threads")]
    public void A_searched_one_keeps_its_prefix_only_if_its_name_could_mean_a_setting(string path, string shown) =>
        Assert.Equal(shown, ArgumentValue.ShortenPath(path, [path, "threads"]));

    [Fact]
    public void Among_all_settings_an_argument_keeps_its_name_and_the_setting_gets_a_prefix()
    {
        string[] paths = ["arguments.lr", "arguments.steps", "steps", "arguments.seed", "seed", "epochs"];
        var names = ArgumentValue.NameSettings(paths, searched: ["arguments.lr"]);
        Assert.Equal(
            ["lr", "steps", "trial.steps", "arguments.seed", "seed", "epochs"],
            paths.Select(path => names[path])
        );
    }

    private static void AssertRoundTrip(Value value)
    {
        var text = ArgumentValue.Format(value);
        var spec = Read(Create($"arguments.value={text}", $"parameters.arguments.other=[{text}]"));
        Assert.Equal(value, spec.Trial.Arguments["value"]);
        Assert.Equal([value], spec.Parameters["arguments.other"].Values);
        var stored = SweepDraft.Parse("spec.yaml", SweepDocument.Write(spec)) with { IsStored = true };
        Assert.Equal(spec, Read(stored));
        Assert.Equal(spec.Trial, TrialFile.Read(TrialFile.Write(spec.Trial)));

        var trial = new Trial { Parameters = { ["arguments.other"] = value } };
        var sweep = new Sweep
        {
            Spec = spec,
            Status = new() { Trials = { trial } },
        };
        Assert.Equal(sweep, Sweep.Parser.ParseFrom(sweep.ToByteArray()));
        Assert.Equal(sweep, ResultsJson.Read<Sweep>(ResultsJson.Write(sweep)));
    }

    private static SweepDraft Create(params string[] changes) =>
        SweepDraft.Empty.Change(
            FieldChanges.Parse([$"module='{new string('0', 64)}'", "goal=recent_loss", .. changes])
        );

    private static SweepSpec Read(SweepDraft draft)
    {
        var file = draft.Resolve();
        Assert.Empty(file.Errors);
        return file.Resolved.Complete;
    }
}
