using System.Text.Json;

namespace DivCo.Cli.Tests;

/// <summary>What <c>init</c> and <c>validate</c> do with labels.</summary>
public sealed class LabelTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public LabelTests()
    {
        Photos.Write(Path.Combine(_folder, "photos"));
        var rows = Enumerable.Range(0, 80).Select(i => $"{i}.png,{(i < 10 ? "sick" : "healthy")},{i}");
        File.WriteAllLines(Path.Combine(_folder, "photos", "labels.csv"), ["file,label,age", .. rows]);
    }

    private string Sweep => Path.Combine(_folder, "sweep.yaml");

    public void Dispose() => _folder.Dispose();

    [Fact]
    public async Task Init_finds_the_table()
    {
        var init = await Divco.RunAsync("init", Path.Combine(_folder, "photos"), "--file", Sweep);
        Assert.Mentions(init.Out, "70 in class healthy", "10 in class sick", "labels.csv");
        Assert.Contains("labels: labels.csv", File.ReadAllText(Sweep), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("labels: labels.csv", "sick (10)", "dataset.balance")]
    [InlineData("labels: labels.csv, balance: true")]
    [InlineData("labels: labels.csv, attributes: [age]", "age", "10")]
    [InlineData("flip: false", "cats, dogs", "dataset.labels: labels.csv")]
    [InlineData("labels: folders")]
    public async Task Validate_warns_about_labels(string dataset, params string[] values)
    {
        var call = await Validate(dataset, "-o", "json");
        Assert.True(call.Code == 0, call.Error);
        var warnings = JsonSerializer
            .Deserialize<JsonElement>(call.LastLine)
            .GetProperty("data")[0]
            .GetProperty("warnings");
        var ours = warnings
            .EnumerateArray()
            .Select(one => $"{one}")
            .Where(one =>
                one.Contains("class", StringComparison.Ordinal) || one.Contains("attributes", StringComparison.Ordinal)
            )
            .ToList();
        Assert.Equal(Math.Sign(values.Length), ours.Count);
        Assert.All(ours, warning => Assert.Mentions(warning, values));
    }

    [Theory]
    [InlineData("labels: ../labels.csv", "trial.dataset.labels")]
    [InlineData("labels: a/../../labels.csv", "trial.dataset.labels")]
    [InlineData("labels: /etc/passwd", "trial.dataset.labels")]
    [InlineData("labels: lables.csv", "labels.csv?")]
    [InlineData("class_column: label", "trial.dataset.class_column")]
    [InlineData("labels: labels.csv, class_column: label, attributes: [age]", "trial.dataset.attributes")]
    [InlineData("labels: labels.csv, attributes: age", "trial.dataset.attributes")]
    public async Task Wrong_settings_are_refused(string dataset, string named)
    {
        var call = await Validate(dataset);
        Assert.Equal(2, call.Code);
        Assert.Mentions(call.Error, named);
    }

    private Task<Divco> Validate(string dataset, params string[] options)
    {
        File.WriteAllText(
            Sweep,
            $$$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: x}
            spec:
              trial: {batch_size: 8, dataset: {name: image-folder, path: photos, {{{dataset}}} }}
            """
        );
        return Divco.RunAsync(["validate", Sweep, .. options]);
    }
}
