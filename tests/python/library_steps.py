"""Loops with tiny models of the real libraries, written as their own guides do."""

import torch
from torch import nn
from torch.nn import functional as F
from trainers import Trainer

WORDS = 50


class Photos(torch.utils.data.Dataset):
    """Pillow's images of different sizes, with torchvision's random transforms."""

    def __init__(self):
        from torchvision.transforms import v2

        self.to_image = v2.ToPILImage()
        self.transform = v2.Compose(
            [
                v2.RandomResizedCrop(8),
                v2.RandomHorizontalFlip(),
                v2.RandAugment(),
                v2.ColorJitter(0.2, 0.2, 0.2, 0.1),
                v2.ToImage(),
                v2.ToDtype(torch.float32, scale=True),
                v2.RandomErasing(),
                v2.Normalize([0.5] * 3, [0.5] * 3),
            ]
        )

    def __len__(self):
        return 8

    def __getitem__(self, row):
        pixels = torch.rand(3, 12 + row, 16, generator=torch.Generator().manual_seed(row))
        return {"image": self.transform(self.to_image(pixels)), "label": row % 2}


class Classifier(Trainer):
    def __init__(self):
        super().__init__()
        self.network = nn.Sequential(nn.Conv2d(3, 4, 3, bias=False), nn.BatchNorm2d(4), nn.Flatten(), nn.Linear(144, 2))
        self.optimizer = torch.optim.SGD(self.parameters(), 0.05, momentum=0.9, nesterov=True)
        self.scheduler = torch.optim.lr_scheduler.MultiStepLR(self.optimizer, [3])

    def load_data(self):
        return Photos()

    def train_step(self, batch):
        logits = self.network(batch["image"])
        loss = F.cross_entropy(logits, batch["label"])
        loss.backward()
        self.optimizer.step()
        self.scheduler.step()
        self.optimizer.zero_grad()
        return {"CE": loss, "accuracy": logits.argmax(1) == batch["label"]}


class Diffusion(Trainer):
    validate_every = 2

    def __init__(self):
        import diffusers

        super().__init__()
        self.unet = diffusers.UNet2DModel(
            sample_size=8,
            block_out_channels=(8, 16),
            down_block_types=("DownBlock2D", "AttnDownBlock2D"),
            up_block_types=("AttnUpBlock2D", "UpBlock2D"),
            layers_per_block=1,
            norm_num_groups=4,
            dropout=0.1,
        )
        self.scheduler = diffusers.DDPMScheduler(100)
        self.optimizer = torch.optim.AdamW(self.parameters(), 1e-3)
        self.ema = diffusers.EMAModel(self.unet.parameters(), decay=0.99)

    def load_data(self):
        return Photos()

    def train_step(self, batch):
        images = batch["image"]
        noise = torch.randn_like(images)
        times = torch.randint(100, [len(images)], device=images.device)
        loss = F.mse_loss(self.unet(self.scheduler.add_noise(images, noise, times), times).sample, noise)
        loss.backward()
        nn.utils.clip_grad_norm_(self.parameters(), 1.0)
        self.optimizer.step()
        self.optimizer.zero_grad()
        self.ema.step(self.unet.parameters())
        return loss

    @torch.no_grad()
    def validate(self):
        self.unet.eval()
        self.ema.store(self.unet.parameters())
        self.ema.copy_to(self.unet.parameters())
        images = torch.randn(4, 3, 8, 8, device=self.unet.device)
        self.scheduler.set_timesteps(2)
        for time in self.scheduler.timesteps:
            images = self.scheduler.step(self.unet(images, time).sample, time, images).prev_sample
        self.ema.restore(self.unet.parameters())
        return {"brightness": images.mean(), "samples": images}


class Sentences(torch.utils.data.Dataset):
    def __len__(self):
        return 8

    def __getitem__(self, row):
        return {"tokens": (torch.arange(8) * (row + 1) + torch.randint(WORDS, ())) % WORDS}


class Lora(Trainer):
    """An adapter in float32 on a frozen Llama in bf16, with checkpointing."""

    def __init__(self):
        import peft
        import transformers

        super().__init__()
        sizes = {"hidden_size": 32, "intermediate_size": 64, "num_hidden_layers": 2, "num_attention_heads": 2}
        base = transformers.LlamaForCausalLM(transformers.LlamaConfig(vocab_size=WORDS, use_cache=False, **sizes))
        base.bfloat16().gradient_checkpointing_enable({"use_reentrant": False})
        adapter = peft.LoraConfig(r=2, lora_dropout=0.1, target_modules=["q_proj", "v_proj"])
        self.model = peft.get_peft_model(base, adapter)
        self.optimizer = torch.optim.AdamW([weight for weight in self.parameters() if weight.requires_grad], 1e-2)
        self.scheduler = transformers.get_cosine_schedule_with_warmup(self.optimizer, 1, 10)

    def load_data(self):
        return Sentences()

    def train_step(self, batch):
        loss = self.model(input_ids=batch["tokens"], labels=batch["tokens"]).loss
        loss.backward()
        nn.utils.clip_grad_norm_(self.parameters(), 1.0)
        self.optimizer.step()
        self.scheduler.step()
        self.optimizer.zero_grad()
        return loss
