using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests.Rules;

/// <summary>The fields of a sweep. These tests fail if anything in the declaration of a field is missing.</summary>
public sealed class SpecFieldTests
{
    private static readonly SweepSpec[] _sweeps =
    [
        .. from task in (string[])["class_conditional", "paired", "unpaired"]
        from trial in (string[])
            [
                "",
                """, "evaluation": {}""",
                """, "diversity_loss": "mode_seeking", "lambda_contra": 1""",
                """, "diversity_loss": "none", "optimizer": {"schedule": "linear"}""",
                """, "dataset": {"name": "image-folder", "path": "x"}""",
            ]
        select ResolvedSpec.Of(Specs.Of($$"""{"name": "f", "trial": {"task": "{{task}}"{{trial}} } }""")).Complete,
    ];

    [Fact]
    public void Every_field_of_a_sweep_has_one_row_with_a_sentence()
    {
        string[] parameter =
        [
            .. ParameterSpec
                .Descriptor.Fields.InDeclarationOrder()
                .Select(field => $"{SweepFields.Parameter}.{field.Name}"),
        ];
        Assert.Equal(
            SweepFields
                .Paths.All.Select(path => path is "name" or "note" ? $"metadata.{path}" : path)
                .Union(ParameterPath.All.Select(path => $"trial.{path}"))
                .Where(path => !path.StartsWith($"{SpecNotes.Group}.", StringComparison.Ordinal))
                .Append("metadata.tags")
                .Append("goal")
                .Concat(parameter)
                .Order(StringComparer.Ordinal),
            SweepFields.All.Select(field => field.Path).Order(StringComparer.Ordinal)
        );
        Assert.All(SweepFields.All, field => Assert.Matches(@"\A[A-Z0-9].{15,200}\.\z", field.Help));
    }

    [Fact]
    public void Every_default_is_a_value_that_its_own_row_allows() =>
        Assert.All(_sweeps, sweep => Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(sweep))));

    [Theory]
    [InlineData("")]
    [InlineData(""" "model.image_size": {"values": [8, 16]}""", "parameters.model.image_size")]
    [InlineData(""" "dataset.load_size": {"values": [8, 16]}""", "parameters.dataset.load_size")]
    public void Task_tensors_has_no_fields_for_images(string parameters, params string[] refused)
    {
        var trial = $$"""{"task": "tensors", "module": "{{new string('0', 64)}}" }""";
        var sweep = ResolvedSpec
            .Of(
                Specs.Of(
                    $$"""{"name": "f", "limits": {"max_trials": 1}, "parameters": { {{parameters}} }, "trial": {{trial}} }"""
                )
            )
            .Complete;
        Assert.Equal(new DatasetSpec { Name = "python" }, sweep.Trial.Dataset);
        Assert.Equal(refused, SweepSpecRules.Check(ResolvedSpec.Of(sweep)).Select(error => error.Field));
    }

    /// <summary>Clients have no libtorch. No test of this project loads it in another way.</summary>
    [Fact]
    public void Reading_the_declarations_does_not_load_libtorch()
    {
        Assert.NotEmpty(SweepFields.All);
        Assert.DoesNotContain(File.ReadLines("/proc/self/maps"), line =>
            line.Contains("libtorch", StringComparison.OrdinalIgnoreCase)
        );
    }

    /// <summary>
    /// Trials of earlier releases lack newer fields. For such a field, the trial uses the value <c>Implied</c>.
    /// This value must never be written into a trial, because that would change the trial's hash.
    /// </summary>
    [Fact]
    public void The_value_that_an_absent_field_implies_is_never_written()
    {
        foreach (var field in TrialFields.All.Where(field => field.Default?.Implied is not null))
        {
            foreach (var trial in _sweeps.Select(sweep => sweep.Trial).Where(field.HasMeaningIn))
            {
                var said = trial.Clone();
                ParameterPath.Set(said, field.Path, field.Default!.Implied!);
                Assert.Equal(
                    TrialHash.Of(trial),
                    TrialHash.Of(ResolvedSpec.Of(new SweepSpec { Name = "f", Trial = said }).Complete.Trial)
                );
                Assert.Equal(
                    TrialHash.Of(trial),
                    TrialHash.Of(
                        SweepDefaults.Resolve(
                            new SweepSpec { Name = "f", Trial = trial },
                            [new(field.Path, Drawn(field))]
                        )
                    )
                );
            }
        }
    }

    private static Value Drawn(SpecField field) =>
        field.Default!.Implied switch
        {
            string text => Value.ForString(text),
            bool truth => Value.ForBool(truth),
            var number => Value.ForNumber(Convert.ToDouble(number)),
        };
}
