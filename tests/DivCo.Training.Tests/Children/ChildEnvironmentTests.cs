using DivCo.Children;

namespace DivCo.Training.Tests.Children;

public sealed class ChildEnvironmentTests
{
    [Theory]
    [InlineData("DIVCO_TOKEN", true)]
    [InlineData("MLFLOW_TRACKING_PASSWORD", true)]
    [InlineData("LOCAL_RANK", true)]
    [InlineData("MKL_CBWR", true)]
    [InlineData("DIVCO_DATA", false)]
    [InlineData("HF_HOME", false)]
    public void A_child_gets_no_keys_ranks_or_choices_of_kernels_from_its_server(string name, bool isWithheld) =>
        Assert.Equal(isWithheld, ChildEnvironment.IsWithheld(name));
}
