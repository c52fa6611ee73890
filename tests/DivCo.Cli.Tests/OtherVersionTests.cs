namespace DivCo.Cli.Tests;

/// <summary>Results with settings that this version doesn't know.</summary>
public sealed class OtherVersionTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData("""{"trial": {"optimizer": {"average": 0.9}}}""")]
    [InlineData("""{"parameters": {"optimizer.average": {"values": [0.9]}}}""")]
    public async Task A_sweep_says_so_and_does_not_train_without_the_setting(string spec)
    {
        var sweep = Directory.CreateDirectory($"{_folder.Path}/old").FullName;
        File.WriteAllText($"{sweep}/decisions.jsonl", $$"""{"sweep": {"spec": {{spec}} } }""");
        File.WriteAllText($"{sweep}/sweep.json", $$"""{"spec": {{spec}}, "status": {"state": "STATE_STOPPED"} }""");

        var listed = await Divco.RunAsync("list", "--results", _folder);
        Assert.Equal(0, listed.Code);
        Assert.Mentions(listed.Error, "old", "another version", "average", "export");
        var resumed = await Divco.RunAsync("resume", "old", "--results", _folder);
        Assert.Equal(1, resumed.Code);
        Assert.Mentions(resumed.Error, "old", "another version", "average");
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task The_list_does_not_advise_to_resume_it()
    {
        var sweep = Directory.CreateDirectory($"{_folder.Path}/old").FullName;
        File.WriteAllText($"{sweep}/decisions.jsonl", """{"sweep": {"spec": {"method": "evolution"}}}""");
        File.WriteAllText($"{sweep}/sweep.json", """{"spec": {}, "status": {"state": "STATE_RUNNING"} }""");

        var listed = await Divco.RunAsync("list", "--results", _folder, "--output", "json");
        Assert.Mentions(listed.Out, "INTERRUPTED", "its own version");
        Assert.DoesNotContain("divco resume", listed.Out, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("""{"sweep": {"spec": {"method": "evolution"}}}""", "evolution")]
    [InlineData("""{"sweep": {"spec": {"goal": [{"name": "psnr", "sign": -1}]}}}""", "sign")]
    public async Task A_sweep_whose_trials_were_chosen_in_an_unknown_way_does_not_train(string decisions, string word)
    {
        var sweep = Directory.CreateDirectory($"{_folder.Path}/old").FullName;
        File.WriteAllText($"{sweep}/decisions.jsonl", decisions);
        File.WriteAllText($"{sweep}/sweep.json", """{"spec": {}, "status": {"state": "STATE_STOPPED"} }""");

        var resumed = await Divco.RunAsync("resume", "old", "--results", _folder);
        Assert.Equal(1, resumed.Code);
        Assert.Mentions(resumed.Error, "old", "another version", word);
    }

    [Theory]
    [InlineData("{")]
    [InlineData("""{"spec": {"resources": {"priority": "high"}}, "status": {"state": "STATE_STOPPED"}}""")]
    public async Task A_sweep_that_cannot_be_read_is_listed_and_can_be_deleted(string summary)
    {
        var sweep = Directory.CreateDirectory($"{_folder.Path}/old").FullName;
        File.WriteAllText($"{sweep}/sweep.json", summary);

        var listed = await Divco.RunAsync("list", "--results", _folder);
        Assert.Equal(0, listed.Code);
        Assert.Mentions(listed.Out, "old", "failed");
        var deleted = await Divco.RunAsync("delete", "old", "--yes", "--results", _folder);
        Assert.Equal(0, deleted.Code);
        Assert.False(Directory.Exists(sweep));
    }

    [Fact]
    public async Task A_checkpoint_is_exported_but_computes_nothing()
    {
        var checkpoint = new UntrainedCheckpoint
        {
            EditSettings = text => text.Replace("\"batch_size\"", "\"rows_per_step\"", StringComparison.Ordinal),
        }.Write(_folder);

        var exported = await Divco.RunAsync("export", checkpoint, "--output-dir", $"{_folder.Path}/exported");
        Assert.Equal(0, exported.Code);
        Assert.Mentions(exported.Error, "another version", "rows_per_step");
        var generated = await Divco.RunAsync("generate", checkpoint, "--output-dir", $"{_folder.Path}/generated");
        Assert.Equal(1, generated.Code);
        Assert.Mentions(generated.Error, "another version", "rows_per_step", "export");
    }
}
