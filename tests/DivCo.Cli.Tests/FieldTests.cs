using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Cli.Spec;
using DivCo.Cli.Tests.Spec;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using Json.Schema;

namespace DivCo.Cli.Tests;

/// <summary>Descriptions of the fields in the help and in the JSON schema.</summary>
public sealed class FieldTests
{
    private static readonly string _sweeps = Path.Combine(RecipeTests.Repository(), "examples");

    [Theory]
    [InlineData("trial.tau")]
    [InlineData("tau")]
    [InlineData("spec.trial.tau")]
    [InlineData("parameters.tau")]
    public async Task A_field_is_explained_by_any_path_that_people_write(string path)
    {
        var call = await Divco.RunAsync("explain", path);
        Assert.Equal((0, ""), (call.Code, call.Error));
        Assert.Mentions(
            call.Out,
            "trial.tau:",
            "0.000001",
            "1000",
            "default",
            "1",
            "attribute: 0.1",
            "diversity_loss: divco",
            "lambda_contra",
            "parameters: {tau:"
        );
    }

    /// <summary>Users expect paths relative to their sweep file, so the help of each path field must mention them.</summary>
    [Fact]
    public async Task Every_path_may_be_relative_to_the_sweep_file()
    {
        var paths = SweepFields.All.Where(field => field.Rule is FieldRule.Path).Select(field => field.Path).ToList();
        Assert.Contains("trial.dataset.path", paths);
        foreach (var path in paths)
        {
            var explained = (await Divco.RunAsync("explain", path)).Out;
            Assert.Contains("relative to the sweep file", explained, StringComparison.Ordinal);
        }
    }

    [Theory]
    [InlineData("limits", 3, "limits.max_trials")]
    [InlineData("model", 7, "trial.model.width")]
    [InlineData("metadata", 1, "metadata.name")]
    [InlineData("width", 1, "trial.model.width")]
    public async Task A_group_is_explained_field_by_field(string group, int atLeast, string field)
    {
        var call = await Divco.RunAsync("explain", group, "-o", "json");
        var fields = JsonNode.Parse(call.LastLine)!["fields"]!.AsArray();
        Assert.InRange(fields.Count, atLeast, 100);
        Assert.Contains(field, fields.Select(one => (string?)one!["field"]));
    }

    [Fact]
    public async Task An_unknown_field_is_answered_with_the_nearest_one()
    {
        var call = await Divco.RunAsync("explain", "limits.max_trails");
        Assert.Equal(2, call.Code);
        Assert.Mentions(call.Error, "limits.max_trails", "limits.max_trials");
        Assert.Mentions((await Divco.RunAsync("explain", "learning_rate")).Error, "trial.optimizer.lr");
        Assert.Mentions((await Divco.RunAsync("explain", "fid")).Error, "frechet_distance");
    }

    [Fact]
    public async Task A_metric_is_explained_too()
    {
        Assert.Mentions(
            (await Divco.RunAsync("explain", "diversity")).Out,
            "diversity",
            KnownMetrics.Describe("diversity")!
        );
        Assert.All(KnownMetrics.All, metric => Assert.NotEmpty(KnownMetrics.Describe(metric)));
    }

    /// <summary>All sweeps that come with the product must be valid according to the rules and to an independent validator of the schema.</summary>
    [Fact]
    public async Task The_schema_accepts_every_recipe()
    {
        var schema = JsonSchema.FromText((await Divco.RunAsync("schema")).Out);
        foreach (var file in Directory.GetFiles(_sweeps, "*.yaml"))
        {
            var result = schema.Evaluate(
                Element(File.ReadAllText(file)),
                new EvaluationOptions { OutputFormat = OutputFormat.List }
            );
            Assert.True(
                result.IsValid,
                file
                    + string.Concat(
                        result
                            .Details!.Where(detail => detail.Errors is { Count: > 0 })
                            .Select(detail =>
                                $"\n{detail.InstanceLocation}: {string.Join(", ", detail.Errors!.Values)}"
                            )
                    )
            );
        }
    }

    /// <summary>Each case changes one line of a valid file. Both the schema and the rules must refuse the result.</summary>
    [Theory]
    [InlineData("kind: Sweep", "kind: Swep")]
    [InlineData("metadata: {name: fashion-tau}", "metadata: {name: Fashion}")]
    [InlineData("  seed: 42", "  sed: 42")]
    [InlineData("  method: random  ", "  method: rnd  ")]
    [InlineData("    tau: {values: [0.1, 0.5, 1.0]}", "    tau: {values: [0]}")]
    [InlineData("    tau: {values: [0.1, 0.5, 1.0]}", "    tua: {values: [1]}")]
    [InlineData(
        "    model.norm: {values: [instance, \"none\"]}",
        "    model.norm: {distribution: uniform, min: 0, max: 1}"
    )]
    [InlineData("  limits: {max_trials: 12,", "  limits: {max_trials: 0,")]
    [InlineData("    model: {width: 32}", "    model: {width: 32.5}")]
    [InlineData("    model: {width: 32}", "    model: {image_size: 1025}")]
    [InlineData("    model: {width: 32}", "    model: {image_size: [32, 1025]}")]
    [InlineData("    model: {width: 32}", "    model: {image_size: [3, 32, 32]}")]
    [InlineData("    model: {width: 32}", "    model: {image_size: 640x360}")]
    [InlineData("    feature_norm: false", "    feature_norm: 1")]
    [InlineData("    optimizer: {lr: 1e-3}", "    optimizer: {lr: 0}")]
    [Trait("speed", "slow")]
    public async Task The_schema_refuses_what_the_rules_refuse(string line, string bad)
    {
        var schema = JsonSchema.FromText((await Divco.RunAsync("schema")).Out);
        var text = SweepFileTests.Valid.Replace(line, bad);
        Assert.NotEqual(SweepFileTests.Valid, text);
        Assert.NotEmpty(SweepFile.Parse("f", text).Errors);
        Assert.True(schema.Evaluate(Element(SweepFileTests.Valid)).IsValid);
        Assert.False(schema.Evaluate(Element(text)).IsValid);
    }

    private static JsonElement Element(string yaml) =>
        JsonSerializer.SerializeToElement(Json(YamlReader.Read(yaml, [])!));

    private static JsonNode? Json(YamlTree tree) =>
        tree switch
        {
            YamlTree.Mapping mapping => new JsonObject(
                mapping.Entries.Select(entry => KeyValuePair.Create(entry.Key.Text, Json(entry.Value)))
            ),
            YamlTree.Sequence sequence => new JsonArray([.. sequence.Items.Select(Json)]),
            YamlTree.Scalar { IsUnquoted: true } scalar when double.TryParse(scalar.Text, out var number) =>
                JsonValue.Create(number),
            YamlTree.Scalar { IsUnquoted: true, Text: "true" or "false" } truth => JsonValue.Create(
                truth.Text == "true"
            ),
            YamlTree.Scalar scalar => JsonValue.Create(scalar.Text),
            _ => null,
        };
}
