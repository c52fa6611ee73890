using DivCo.Formats;

namespace DivCo.Sweeps.Tests;

public sealed class DeviceChoiceTests
{
    [Theory]
    [InlineData("all")]
    [InlineData("cuda:all")]
    [InlineData("cuda:0")]
    [InlineData("cuda:0,2")]
    [InlineData("cuda:1,1,1")]
    [InlineData("cpu:0")]
    [InlineData("cpu:256")]
    [InlineData("cpu")]
    public void A_choice_is_written_as_it_is_read(string text) =>
        Assert.Equal(text, DeviceChoice.Parse(text)?.ToString());

    /// <summary>PyTorch, Lightning and Ultralytics use these names for devices.</summary>
    [Theory]
    [InlineData("cuda", "cuda:all")]
    [InlineData("gpu", "cuda:all")]
    [InlineData("gpu:all", "cuda:all")]
    [InlineData("gpu:1", "cuda:1")]
    [InlineData("gpu:0,2", "cuda:0,2")]
    [InlineData("0", "cuda:0")]
    [InlineData("0,1", "cuda:0,1")]
    [InlineData("cpu:all", "cpu")]
    public void Names_from_other_tools_mean_the_same(string text, string devices) =>
        Assert.Equal(devices, DeviceChoice.Parse(text)?.ToString());

    [Fact]
    public void A_number_that_could_be_a_count_is_refused_with_both_meanings()
    {
        Assert.Null(DeviceChoice.Parse("2"));
        Assert.Mentions(DeviceChoice.Explain("2"), "cuda:2", "cuda:0,1");
        Assert.Equal(DeviceChoice.Allowed, DeviceChoice.Explain("tpu"));
    }

    [Theory]
    [InlineData("")]
    [InlineData(null)]
    [InlineData("tpu")]
    [InlineData("2")]
    [InlineData("0,")]
    [InlineData("CPU")]
    [InlineData("cpu:257")]
    [InlineData("cpu:-1")]
    [InlineData("cpu:1,2")]
    [InlineData("cuda:")]
    [InlineData("cuda:0,")]
    [InlineData("cuda:0, 1")]
    [InlineData("all\n")]
    public void Other_texts_are_no_devices(string? text) => Assert.Null(DeviceChoice.Parse(text));

    [Theory]
    [InlineData("sim:0", "sim:0")]
    [InlineData("sim:1024", "sim:1024")]
    [InlineData("cpu:2", "cpu:2")]
    [InlineData("sim:1025", null)]
    [InlineData("sim:+1", null)]
    [InlineData("sim:", null)]
    public void Only_a_server_knows_simulated_devices(string text, string? choice)
    {
        Assert.Equal(choice, DeviceChoice.ParseForServer(text)?.ToString());
        Assert.Equal(
            choice is not null && !text.StartsWith("sim", StringComparison.Ordinal),
            DeviceChoice.Parse(text) is not null
        );
    }

    [Theory]
    [InlineData("all", 0, "cpu:6")]
    [InlineData("cpu", 2, "cpu:6")]
    [InlineData("all", 2, "cuda:0,1")]
    [InlineData("cuda:all", 3, "cuda:0,1,2")]
    [InlineData("cuda:5", 2, "cuda:5")]
    [InlineData("cpu:1", 2, "cpu:1")]
    public void A_choice_becomes_a_list_of_the_machines_devices(string choice, int gpus, string devices) =>
        Assert.Equal(devices, DeviceChoice.Parse(choice)!.Resolve(gpus, cores: 6).ToString());

    [Theory]
    [InlineData("cuda:0,2", 3, 0, "cuda:0,2,0")]
    [InlineData("cuda:0,2", 2, 3, "cuda:2,0")]
    [InlineData("cpu:8", 3, 5, "cpu:3")]
    public void Devices_are_taken_in_turn(string machine, int count, int skip, string devices) =>
        Assert.Equal(devices, DeviceChoice.Parse(machine)!.Take(count, skip).ToString());
}
